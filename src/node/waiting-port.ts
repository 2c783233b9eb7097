/**
 * The client port of an empty node that is waiting for its cluster. It serves `InitCluster` and health checks, and tells every other
 * caller why the node can't serve.
 */

import { audited } from '../admin/audited-service.ts';
import { type Failure, OperationError } from '../core/failure.ts';
import { hostPort } from '../core/host-port.ts';
import { onCluster } from '../core/permission.ts';
import { descriptors } from '../gen/descriptors.ts';
import { ClusterServiceDefinition } from '../gen/kindred/v1/cluster.ts';
import type { ClientServer } from '../grpc-server/server.ts';
import { service } from '../grpc-server/service.ts';
import type { Foundation } from './foundation.ts';
import type { ClusterWait, OpenClientPort } from './node-overrides.ts';

/** Rejects if the address can't be bound. */
export async function openWaitingPort(
  { config, env, log, layout, admission, security, access, slots, reportIncident }: Foundation,
  open: OpenClientPort,
  wait: ClusterWait,
  reason: () => string,
): Promise<ClientServer> {
  const { host, aliases, http2 } = config.listen;
  const unavailable = (): Failure => ({ kind: 'no-cluster', problem: reason() });
  const { fullName, methods } = ClusterServiceDefinition;
  const founding = service(
    { fullName, methods: { initCluster: methods.initCluster } },
    {
      async initCluster() {
        if ((await wait.init?.()) !== true) throw new OperationError(unavailable());
        return { clusterId: config.cluster.id, founded: true };
      },
    },
    { initCluster: onCluster('administer') },
    { alwaysOn: true },
  );
  const server = await open(
    {
      env,
      admission,
      reportIncident,
      descriptors,
      services: [audited(founding, access.audit)],
      isReady: () => false,
      access: access.control,
      gate: security?.clients,
      slots: slots.client,
      unavailable,
      rejected: () => {},
    },
    { ...config.timeouts, ...config.limits, host, aliases, http2, port: layout.self.clientPort },
  );
  const address = hostPort({ host, port: server.port });
  log.info(`node ${config.node} serves clients on ${address} as soon as it has entered a cluster`);
  return server;
}
