/** What every part of a node builds on: its environment, log and metrics, the layout, and how busy the node is. */

import type { Config } from '../config/config.ts';
import type { Hash64 } from '../core/layout/token.ts';
import type { Env } from '../env/env.ts';
import { systemEnv } from '../env/system-env.ts';
import { loadHash64, rememberingLast } from '../env/xxhash.ts';
import { Admission } from '../grpc-server/admission.ts';
import { ClusterLayout } from '../layout/cluster-layout.ts';
import { type Logger, silentLogger } from '../observe/log.ts';
import { Metrics } from '../observe/metrics.ts';
import { BackgroundWork } from '../repair/background-work.ts';
import type { NodeOverrides } from './node-overrides.ts';
import { type SecurePorts, securePorts } from './secure-ports.ts';
import { type AccessParts, wireAccess } from './wiring/wire-access.ts';

export interface Foundation {
  readonly env: Env;
  readonly log: Logger;
  readonly metrics: Metrics;
  readonly layout: ClusterLayout;
  /** Hashes record keys. The coordinator and the replica ask for the same key in turn, so the last hash is remembered. */
  readonly keyHash64: Hash64;
  /** Counts the client work that is under way. All parts that accept work share it. */
  readonly admission: Admission;
  /** Slows down work that no client waits for while the node is busy. */
  readonly background: BackgroundWork;
  /** `undefined`: the node has no certificate, and all its ports take plain text. */
  readonly security: SecurePorts | undefined;
  /** What callers of the client port may do. */
  readonly access: AccessParts;
}

export async function createFoundation(config: Config, overrides: NodeOverrides): Promise<Foundation> {
  const env = overrides.env ?? systemEnv();
  const hash64 = await loadHash64();
  const admission = new Admission({ env }, config.limits);
  const log = overrides.log ?? silentLogger();
  const metrics = new Metrics({ processMetrics: overrides.processMetrics ?? false });
  const layout = new ClusterLayout(config, hash64);
  return {
    env,
    log,
    metrics,
    security: securePorts(config, {
      env,
      log,
      metrics,
      nodeAt: (address) => address.node,
      hasPeers: () => layout.members.length > 1,
    }),
    layout,
    access: await wireAccess({ env, log, layout, metrics }, config),
    keyHash64: rememberingLast(hash64),
    admission,
    background: new BackgroundWork(
      { env, requestsInFlight: () => admission.requests },
      { ...config.background, requestsInFlightMax: config.limits.requestsInFlightMax },
    ),
  };
}
