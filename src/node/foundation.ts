/** Builds the parts of a node that exist before its store opens. */

import { type Access, buildAccess } from '../access/build-access.ts';
import { ClusterLayout } from '../config/cluster-layout.ts';
import type { Config } from '../config/config.ts';
import { BackgroundWork } from '../context/background-work.ts';
import type { NodeContext } from '../context/node-context.ts';
import { ClusterTime } from '../core/causality/cluster-time.ts';
import { ContextTokens } from '../core/causality/record-codec.ts';
import { machineOf } from '../core/layout/machines.ts';
import { crc32 } from '../env/crc32.ts';
import type { Network } from '../env/network.ts';
import { systemEnv } from '../env/system-env.ts';
import { digest64, loadHash64, rememberingLast } from '../env/xxhash.ts';
import { Admission } from '../grpc-server/admission.ts';
import { silentLogger } from '../observe/log.ts';
import { Metrics } from '../observe/metrics.ts';
import { GrpcNetwork } from '../peer-link/grpc-network.ts';
import { linkLimits } from '../peer-link/link-limits.ts';
import { routedSockets } from '../peer-link/peer-sockets.ts';
import { type MeasureSpace, measureSpace } from '../storage/data-directory/disk-space.ts';
import { DiskGuard } from '../storage/disk-guard.ts';
import { countDiskStores } from '../storage/shared-disk.ts';
import type { NodeOverrides } from './node-overrides.ts';
import { type PortSlots, portSlots } from './port-slots.ts';
import { type SecurePorts, securePorts } from './secure-ports.ts';

export interface Foundation extends Omit<NodeContext, 'store'> {
  /** `undefined` if the node has no certificate, in which case all its ports use plaintext. */
  readonly security: SecurePorts | undefined;
  readonly access: Access;
  readonly slots: PortSlots;
}

export async function createFoundation(config: Config, overrides: NodeOverrides): Promise<Foundation> {
  const env = overrides.env ?? systemEnv();
  const hash64 = await loadHash64();
  const admission = new Admission({ env }, config.limits);
  const log = overrides.log ?? silentLogger();
  const metrics = new Metrics({ processMetrics: overrides.processMetrics ?? false });
  metrics.memoryBudgetBytes.readWith(() => config.memory.budgetBytes);
  const layout = new ClusterLayout(config, hash64);
  const { engine, path, reserveBytes } = config.storage;
  const measure: MeasureSpace =
    overrides.measureSpace ?? (async () => (engine === 'memory' ? undefined : measureSpace(path)));
  const hasRealDisk = overrides.measureSpace === undefined && engine !== 'memory';
  const diskStores = hasRealDisk ? await countDiskStores(config) : 1;
  const clusterTime = new ClusterTime(env.clock, config.clock.aheadMsMax * 1_000);
  const base = { self: config.node, config, env, clusterTime, log, metrics, layout };
  const security = securePorts(config, {
    ...base,
    nodeAt: (address) => address.node,
    machineOf: (node) => (layout.isMember(node) ? machineOf(layout.member(node)) : undefined),
    hasPeers: () => layout.members.length > 1,
    access: () => access.control,
  });
  const access: Access = await buildAccess(base);
  return {
    ...base,
    tracer: overrides.tracer,
    security,
    access,
    slots: portSlots(base, overrides.descriptorsMax),
    keyHash64: rememberingLast(hash64),
    tokens: new ContextTokens(new TextEncoder().encode(config.cluster.id), digest64, crc32),
    admission,
    diskGuard: new DiskGuard({ log, measure }, { node: config.node, reserveBytes, diskStores }),
    background: new BackgroundWork(
      {
        env,
        requestsInFlight: () => admission.requests,
        clientOperations: () => metrics.clientOperations.reads + metrics.clientOperations.writes,
      },
      { ...config.background, requestsInFlightMax: config.limits.requestsInFlightMax },
    ),
    reportIncident(error) {
      const incident = env.random.id53().toString(36);
      log.error({ error, incident }, 'a request failed unexpectedly');
      return incident;
    },
  };
}

/** Returns the network between the nodes. Call it after the node has adopted its stored map, which limits the size of frames. */
export function peerNetworkOf(
  { config, env, layout, security, slots }: Foundation,
  overrides: NodeOverrides,
): Network {
  const { frameBytesMax } = linkLimits(config, layout.map);
  const sockets = routedSockets(config.peers.routes, security?.peers);
  const network =
    overrides.network ?? new GrpcNetwork({ env, sockets, slots: slots.peer }, { frameBytesMax });
  if (network instanceof GrpcNetwork)
    layout.onChange((map) => network.allowFrames(linkLimits(config, map).frameBytesMax));
  return overrides.wrapNetwork?.(network) ?? network;
}
