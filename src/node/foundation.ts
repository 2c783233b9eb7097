/** The objects that every part of a node depends on. */

import { ClusterLayout } from '../config/cluster-layout.ts';
import type { Config } from '../config/config.ts';
import type { Hash64 } from '../core/layout/token.ts';
import type { Env } from '../env/env.ts';
import { systemEnv } from '../env/system-env.ts';
import { loadHash64, rememberingLast } from '../env/xxhash.ts';
import { Admission } from '../grpc-server/admission.ts';
import { type Logger, silentLogger } from '../observe/log.ts';
import { Metrics } from '../observe/metrics.ts';
import type { Tracer } from '../observe/tracing/span.ts';
import { BackgroundWork } from '../repair/background-work.ts';
import { type MeasureSpace, measureSpace } from '../storage/data-directory/disk-space.ts';
import { DiskGuard } from '../storage/disk-guard.ts';
import type { NodeOverrides } from './node-overrides.ts';
import { type PortSlots, portSlots } from './port-slots.ts';
import { type SecurePorts, securePorts } from './secure-ports.ts';
import { type AccessParts, wireAccess } from './wiring/wire-access.ts';

export interface Foundation {
  readonly env: Env;
  readonly log: Logger;
  readonly metrics: Metrics;
  /** `undefined` if tracing is off. */
  readonly tracer: Tracer | undefined;
  readonly layout: ClusterLayout;
  /**
   * Hashes record keys. It caches the last result, because the local replica hashes the same key right after the coordinator does.
   */
  readonly keyHash64: Hash64;
  /** Counts the client requests in flight across all components that accept requests. */
  readonly admission: Admission;
  /** Throttles background work while the node is busy. */
  readonly background: BackgroundWork;
  readonly diskGuard: DiskGuard;
  /** `undefined` if the node has no certificate, in which case all its ports use plaintext. */
  readonly security: SecurePorts | undefined;
  readonly access: AccessParts;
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
  return {
    env,
    log,
    metrics,
    tracer: overrides.tracer,
    security: securePorts(config, {
      env,
      log,
      metrics,
      nodeAt: (address) => address.node,
      hasPeers: () => layout.members.length > 1,
    }),
    layout,
    access: await wireAccess({ env, log, layout, metrics }, config),
    slots: portSlots({ env, log, layout, metrics }, config, overrides.descriptorsMax),
    keyHash64: rememberingLast(hash64),
    admission,
    diskGuard: new DiskGuard({ log, measure }, { node: config.node, reserveBytes }),
    background: new BackgroundWork(
      { env, requestsInFlight: () => admission.requests },
      { ...config.background, requestsInFlightMax: config.limits.requestsInFlightMax },
    ),
  };
}
