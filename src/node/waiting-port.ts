/**
 * The client port of an empty node that is waiting for its cluster. It passes health checks, and tells every other caller why the node
 * can't serve. Without it, a script that waits for each node's port before it starts the next one could never found a cluster.
 */

import { hostPort } from '../core/host-port.ts';
import { descriptors } from '../gen/descriptors.ts';
import type { ClientServer } from '../grpc-server/server.ts';
import type { Foundation } from './foundation.ts';
import type { OpenClientPort } from './node-overrides.ts';

/** Rejects if the address can't be bound. */
export async function openWaitingPort(
  { config, env, log, layout, admission, security, slots, reportIncident }: Foundation,
  open: OpenClientPort,
  reason: () => string,
): Promise<ClientServer> {
  const { host, aliases, http2 } = config.listen;
  const server = await open(
    {
      env,
      admission,
      reportIncident,
      descriptors,
      services: [],
      gate: security?.clients,
      slots: slots.client,
      unavailable: () => ({ kind: 'no-cluster', problem: reason() }),
      rejected: () => {},
    },
    { ...config.timeouts, ...config.limits, host, aliases, http2, port: layout.self.clientPort },
  );
  const address = hostPort({ host, port: server.port });
  log.info(`node ${config.node} serves clients on ${address} as soon as it has entered a cluster`);
  return server;
}
