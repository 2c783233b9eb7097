import { join } from 'node:path';
import type { ServerFlags } from '../server/server-settings.ts';
import { type DevCertificates, devClusterId } from './dev-certificates.ts';
import { type NodePorts, planPorts, portsOf } from './port-plan.ts';

export interface DevFlags {
  readonly nodes: number;
  readonly portBase: number;
  readonly data?: string;
  readonly ephemeral?: boolean;
  readonly secure?: boolean;
  readonly engine: string;
  readonly logLevel: string;
  readonly json?: boolean;
  readonly commands?: boolean;
  readonly set: readonly string[];
}

export const HOST = '127.0.0.1';
/** How long a stopping node may take to finish its requests. */
const DRAIN_MS = 3000;

/** Returns the `kindred server` flags for one node. The node fetches the current members from `seeds`. */
export function serverFlagsOf(
  flags: DevFlags,
  node: NodePorts,
  folder: string,
  seeds: readonly string[],
  certificates?: DevCertificates,
): ServerFlags {
  const first = planPorts(flags.nodes, flags.portBase);
  const isFirst = first.some(({ id }) => id === node.id);
  return {
    clusterId: devClusterId,
    node: node.id,
    member: (isFirst ? first : [node]).map(
      ({ id, client, peer, http }) => `${id}@${HOST}:${client}:${peer}:${http}`,
    ),
    join: seeds.map((id) => `${HOST}:${portsOf(id, flags.portBase).peer}`),
    data: join(folder, node.id),
    engine: flags.engine,
    logLevel: flags.logLevel,
    logFormat: 'json',
    nodesOnHost: String(flags.nodes),
    set: [
      `timeouts.drain_ms=${DRAIN_MS}`,
      // The console requires the API, so turning the API off turns off both.
      ...(flags.set.includes('http.api=false') ? [] : ['http.api=true', 'http.console=true']),
      ...(certificates?.settingsOf(node.id) ?? []),
      ...flags.set,
    ],
  };
}
