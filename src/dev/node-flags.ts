import { join } from 'node:path';
import type { ServerFlags } from '../server/server-settings.ts';
import { foundersOf, foundingRegionOf, type NodePorts, planPorts, portsOf } from '../supervisor/port-plan.ts';
import { type DevCertificates, devClusterId } from './dev-certificates.ts';

export interface DevFlags {
  /** The number of founding nodes in each region, or in total if there are no regions. */
  readonly nodes: number;
  readonly regions?: readonly string[] | undefined;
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
  node: NodePorts & { readonly region?: string | undefined },
  folder: string,
  seeds: readonly string[],
  certificates?: DevCertificates,
): ServerFlags {
  const first = planPorts(foundersOf(flags), flags.portBase).map((ports) => ({
    ...ports,
    region: foundingRegionOf(ports.id, flags),
  }));
  const isFirst = first.some(({ id }) => id === node.id);
  return {
    clusterId: devClusterId,
    node: node.id,
    member: (isFirst ? first : [node]).map(
      ({ id, region, client, peer, http }) =>
        `${region === undefined ? '' : `${region}/`}${id}@${HOST}:${client}:${peer}:${http}`,
    ),
    join: seeds.map((id) => `${HOST}:${portsOf(id, flags.portBase).peer}`),
    data: join(folder, node.id),
    engine: flags.engine,
    logLevel: flags.logLevel,
    logFormat: 'json',
    nodesOnHost: String(first.length),
    set: [
      `timeouts.drain_ms=${DRAIN_MS}`,
      // The console requires the API, so turning the API off turns off both.
      ...(flags.set.includes('http.api=false') ? [] : ['http.api=true', 'http.console=true']),
      ...(isFirst ? ['initial_cluster_state=new', ...bucketSettings(flags)] : []),
      ...(certificates?.settingsOf(node.id) ?? []),
      ...flags.set,
    ],
  };
}

/** Copies the default bucket to every region, unless the user configures the buckets. */
function bucketSettings({ regions, nodes, set }: DevFlags): string[] {
  if (regions === undefined || set.some((setting) => setting.startsWith('buckets='))) return [];
  const copies = Object.fromEntries(regions.map((region) => [region, Math.min(3, nodes)]));
  const bucket = { name: 'default', copies, read_level: 'local-quorum', write_level: 'local-quorum' };
  return [`buckets=${JSON.stringify([bucket])}`];
}
