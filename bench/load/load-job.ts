/** What a load generator is told, and what it tells: both cross a process boundary. */

import type { ConsistencyLevel, Durability } from '../../src/gen/kindred/v1/types.ts';
import type { Mix, OperationKind } from '../commands/ycsb.ts';
import type { Samples } from '../measurement.ts';
import type { SlowRequest } from '../profiling/slow-causes.ts';

/** Which interface of which system the load goes to. */
export type Target =
  | 'kindred'
  /** Through Pipeline streams, one for each connection. */
  | 'kindred-pipeline'
  /** `grpc.health.v1.Health/Check` of either system. */
  | 'no-op'
  /** The one method of the bare grpc-js server. */
  | 'bare'
  | 'etcd'
  /** Txn of `txnOperations` keys; each counts. */
  | 'etcd-txn'
  /** SET and GET, pipelined. */
  | 'redis'
  /** INSERT and SELECT, prepared, by Cassandra's own driver. */
  | 'cassandra';

/** How many keys one Txn has. */
export const txnOperations = 64;

/**
 * When operations start. `closed`: each when one before it was answered, so that a slow server is asked less. `open`: at
 * random times at a fixed rate, as clients that know nothing of each other; latency counts from the time at which the
 * operation should have started, whether or not it could ("How NOT to measure latency", Tene 2015).
 */
export type Arrivals =
  | { readonly kind: 'closed'; readonly inFlight: number }
  | {
      readonly kind: 'open';
      readonly perSecond: number;
      /** When all connections are full: wait in the client, or give the operation up and count it as shed. */
      readonly whenFull: 'wait' | 'shed';
    }
  /** Writes every key once, as fast as it goes. */
  | { readonly kind: 'each-once'; readonly inFlight: number };

export interface LoadJob {
  readonly kind: 'load';
  readonly target: Target;
  readonly endpoints: readonly string[];
  /** Over all endpoints. */
  readonly connections: number;
  readonly arrivals: Arrivals;
  readonly mix: Mix;
  /** How many there are already (`each-once`: will be). */
  readonly keys: number;
  readonly valueBytes: number;
  /** Of etcd, ONE is a serializable read, and everything else a linearizable one. */
  readonly readLevel: ConsistencyLevel;
  readonly writeLevel: ConsistencyLevel;
  readonly durability: Durability;
  /** What a write to Kindred is: a put unless it is said otherwise. Keys that were counted at take no puts, so they have a `valueBytes` of their own. */
  readonly writes?: 'puts' | 'increments' | 'increments with request ids' | 'compare and set';
  /** Of Kindred. Default: the default bucket. */
  readonly bucket?: string;
  /** Calls go to the node that leads the key. Default: each connection has a node of its own, and that passes them on. */
  readonly toLeader?: boolean;
  /** The number of the first key that is inserted. Default: `keys`, so every load inserts the same ones. */
  readonly newKeysFrom?: number;
  /** Deadline of each call. */
  readonly timeoutMs?: number;
  /** Tells this share of the operations one by one: the slowest of those in the window. Default: none. */
  readonly slowestShare?: number;
}

/** One second of a load. */
export interface LoadSecond {
  readonly operations: number;
  readonly failures: number;
  readonly p99Ms: number;
}

/** What a generator saw. */
export interface LoadSamples extends Samples {
  readonly p90Ms: number;
  readonly maxMs: number;
  readonly byKind: Readonly<
    Partial<Record<OperationKind, { operations: number; p50Ms: number; p99Ms: number }>>
  >;
  /** By gRPC status code or by what happened to the connection. */
  readonly failuresByCode: Readonly<Record<string, number>>;
  /** Given up before they were sent, because all connections were full. */
  readonly shed: number;
  /** How late operations were sent that did not wait for a connection: the generator's own part of the latency. */
  readonly sendLagP99Ms: number;
  /** CPU of the generator for each operation. */
  readonly generatorCpuMicros: number;
  /** From the beginning of the window, by when operations ended. */
  readonly seconds: readonly LoadSecond[];
  /** See `LoadJob.slowestShare`. The slowest comes first. */
  readonly slowest: readonly SlowRequest[];
}
