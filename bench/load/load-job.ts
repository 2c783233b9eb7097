/** The input and output of a load generator. Both are sent between processes. */

import type { ConsistencyLevel, Durability } from '../../src/gen/kindred/v1/types.ts';
import type { Mix, OperationKind } from '../commands/ycsb.ts';
import type { Samples } from '../measurement.ts';

/** The system and API that receives the load. */
export type Target =
  | 'kindred'
  /** One Pipeline stream per connection. */
  | 'kindred-pipeline'
  /** `grpc.health.v1.Health/Check` on Kindred or etcd. */
  | 'no-op'
  /** The only method of the no-op grpc-js server. */
  | 'bare'
  | 'etcd'
  /** Transactions of `txnOperations` keys. Each key counts as one operation. */
  | 'etcd-txn';

/** The number of keys in each etcd transaction. */
export const txnOperations = 64;

/**
 * Determines when operations start. In a `closed` loop, each operation starts when another completes, so a slow server gets less
 * load. In an `open` loop, operations start at random times at a fixed rate, like independent clients. Latency is then measured
 * from the scheduled start, even if the operation was sent late ("How NOT to measure latency", Tene 2015).
 */
export type Arrivals =
  | { readonly kind: 'closed'; readonly inFlight: number }
  | {
      readonly kind: 'open';
      readonly perSecond: number;
      /** Whether to queue or shed an operation when all connections are full. */
      readonly whenFull: 'wait' | 'shed';
    }
  /** Writes every key once, as fast as possible, starting at key number `from` (0 by default). */
  | { readonly kind: 'each-once'; readonly inFlight: number; readonly from?: number };

export interface LoadJob {
  readonly kind: 'load';
  readonly target: Target;
  readonly endpoints: readonly string[];
  /** The total across all endpoints. */
  readonly connections: number;
  readonly arrivals: Arrivals;
  readonly mix: Mix;
  /** The number of existing keys, or the number to write for `each-once`. */
  readonly keys: number;
  readonly valueBytes: number;
  /** For etcd, ONE means a serializable read and any other level means a linearizable read. */
  readonly readLevel: ConsistencyLevel;
  readonly writeLevel: ConsistencyLevel;
  readonly durability: Durability;
  /** The Kindred bucket, if not the default one. */
  readonly bucket?: string;
  /** Determines the sequence of keys. By default, every load uses the same sequence. */
  readonly seed?: number;
  /** Deadline of each call. */
  readonly timeoutMs?: number;
}

export interface LoadSamples extends Samples {
  readonly p90Ms: number;
  readonly maxMs: number;
  readonly byKind: Readonly<
    Partial<Record<OperationKind, { operations: number; p50Ms: number; p99Ms: number }>>
  >;
  /** Failure counts by gRPC status code or connection error. */
  readonly failuresByCode: Readonly<Record<string, number>>;
  /** The server's first message for each of those codes, if it sent a readable one. */
  readonly messagesByCode?: Readonly<Record<string, string>>;
  /** The number of operations dropped before sending because all connections were full. */
  readonly shed: number;
  /** The send delay of operations that didn't wait for a connection. This is the generator's share of the latency. */
  readonly sendLagP99Ms: number;
  /** The generator's CPU time per operation. */
  readonly generatorCpuMicros: number;
}
