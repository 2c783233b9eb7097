/** The objects that the features of a node share. Each service picks the ones that it needs. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import type { Config } from '../config/config.ts';
import type { ClusterTime } from '../core/causality/cluster-time.ts';
import type { ContextTokens } from '../core/causality/record-codec.ts';
import type { NodeId } from '../core/identity.ts';
import type { Hash64 } from '../core/layout/token.ts';
import type { Env } from '../env/env.ts';
import type { Admission } from '../grpc-server/admission.ts';
import type { Logger } from '../observe/log.ts';
import type { Metrics } from '../observe/metrics.ts';
import type { Tracer } from '../observe/tracing/span.ts';
import type { DataStore } from '../storage/data-store.ts';
import type { DiskGuard } from '../storage/disk-guard.ts';
import type { BackgroundWork } from './background-work.ts';

export interface NodeContext {
  readonly self: NodeId;
  readonly config: Config;
  readonly env: Env;
  /** The time of every TTL and every read. */
  readonly clusterTime: ClusterTime;
  readonly log: Logger;
  readonly metrics: Metrics;
  /** `undefined` if tracing is off. */
  readonly tracer: Tracer | undefined;
  readonly layout: ClusterLayout;
  readonly store: DataStore;
  readonly diskGuard: DiskGuard;
  /** Hashes record keys. It caches the last result, because the local replica hashes a key right after the coordinator does. */
  readonly keyHash64: Hash64;
  readonly tokens: ContextTokens;
  /** Counts the client requests in flight across all components that accept requests. */
  readonly admission: Admission;
  /** Throttles background work while the node is busy. */
  readonly background: BackgroundWork;
  /** Logs an unexpected error of a request, and returns an incident ID for the client. */
  readonly reportIncident: (error: unknown) => string;
}
