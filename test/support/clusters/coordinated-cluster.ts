/** A coordinator (node `a`) with in-memory replicas, hints and a clock that the test controls. */

import { crc32 } from 'node:zlib';
import { Coordinator } from '../../../src/coordinator/coordinator.ts';
import type { HintedWrites } from '../../../src/coordinator/hinted-write.ts';
import type { ReadOperation, WriteOperation } from '../../../src/coordinator/operation.ts';
import type { CoordinatingReplica, PlacingLayout } from '../../../src/coordinator/replica-client.ts';
import { ClusterTime } from '../../../src/core/causality/cluster-time.ts';
import { contextOf, type VersionedRecord } from '../../../src/core/causality/record.ts';
import { encodeRecord } from '../../../src/core/causality/record-codec.ts';
import { type ChangeStep, partitionOwners } from '../../../src/core/cluster-map/cluster-map.ts';
import type { ConsistencyLevel } from '../../../src/core/consistency-level.ts';
import { type Failure, OperationError } from '../../../src/core/failure.ts';
import { type NodeId, nodeId, replicaId } from '../../../src/core/identity.ts';
import type { Bucket } from '../../../src/core/layout/bucket.ts';
import { stableOwnerClass } from '../../../src/core/layout/owner-class.ts';
import { unthrottled } from '../../../src/core/rate-limit/throttle.ts';
import type { CoordinatedWrite, Queued, WrittenVersion } from '../../../src/replica/core/write-outcome.ts';
import { FakeEnv } from '../fakes/fake-env.ts';
import { FakeReplica } from '../fakes/fake-replica.ts';
import { idleDisk, noSlowNodes } from '../fakes/healthy-nodes.ts';
import { partial } from '../fakes/partial.ts';
import { bucketOf } from '../services/wired-node.ts';

export const bucket: Bucket = bucketOf('default', 3);
export const recordKey: Uint8Array = Buffer.from('default\0k');
export const timeoutMs = 1_000;

/** Returns a record with one write from each given actor. */
export function recordOf(...actors: number[]): VersionedRecord {
  const clock = actors.map((actor) => ({ replica: replicaId(actor), epoch: 1, counter: 1 }));
  const value = Uint8Array.of(118);
  return {
    clock,
    versions: clock.map((dot) => ({
      dot,
      clock: [],
      value,
      writtenAt: 1,
      expiresAt: undefined,
      requestId: undefined,
    })),
  };
}

export type Coordinate = CoordinatingReplica['coordinate'];

export class CoordinatedCluster {
  readonly env: FakeEnv = new FakeEnv();
  readonly replicas: readonly FakeReplica[];
  readonly down: Set<NodeId> = new Set();
  readonly coordinator: Coordinator;
  /** The layout that node `a` routes by. Tests may change it. */
  readonly layout: { -readonly [Field in keyof PlacingLayout]: PlacingLayout[Field] };
  hedges = 0;
  /** The number of reads that each shared read served. */
  readonly sharedReads: number[] = [];
  siblingAlarms = 0;
  givenUp = 0;
  usualMs: number | undefined;
  /** The corruption counter of the local replica. */
  corruptionId = 0;
  /** Returns a promise if the local replica must wait before it can create a version. */
  prepare: CoordinatingReplica['prepare'] = () => undefined;
  coordinate: Coordinate = () => queued(madeOf(recordOf(9)));
  hintsWritten = 0;
  hinted: HintedWrites['write'] = async () => {
    this.hintsWritten++;
    return { ...madeOf(recordOf(9)), hinted: 2 };
  };
  readonly #awaitingMap: (() => void)[] = [];
  /** The hints stored for replicas, in order. */
  readonly missed: { readonly node: NodeId; readonly record: Uint8Array; readonly sync: boolean }[] = [];

  /** Each letter of `replicas` names a replica. */
  constructor(
    replicas: string,
    options: {
      readonly repairChance?: number;
      readonly hedgeFactor?: number;
      /** The fallback nodes, one letter each. */
      readonly fallbacks?: string;
    } = {},
  ) {
    const all = [...replicas, ...(options.fallbacks ?? '')];
    this.replicas = all.map((name) => new FakeReplica(nodeId(name), this.env));
    const nodes = [...replicas].map(nodeId);
    this.layout = {
      version: 4,
      serving: 4,
      partitions: 64,
      region: undefined,
      regionOf: () => undefined,
      machines: new Map(),
      ownerClassOf: () => stableOwnerClass(nodes.length),
      ownersOf: () => partitionOwners(nodes, undefined, undefined),
      placementFor: () => ({ preferenceList: () => all.map(nodeId) }),
      reached: (number) =>
        this.layout.serving >= number
          ? Promise.resolve()
          : new Promise((resolve) => this.#awaitingMap.push(resolve)),
    };
    this.coordinator = new Coordinator(
      {
        disks: { isAnyLow: false, of: () => 'ok' },
        self: nodeId('a'),
        env: this.env,
        clusterTime: new ClusterTime(this.env.clock),
        hash64: () => ({ high: 0, low: 0 }),
        layout: this.layout,
        clientOf: (node) => this.of(node),
        replica: {
          prepare: () => this.prepare(),
          coordinate: (...call) => this.coordinate(...call),
          mayBeRetry: () => false,
          corruptionOf: () => this.corruptionId,
        },
        hints: {
          write: (...call) => this.hinted(...call),
          missed: (node, _key, record, sync) => this.missed.push({ node, record, sync }),
          markOf: (node) => node.charCodeAt(0),
        },
        storeState: { ofKey: () => 'complete' },
        claims: {
          reserve: () => 1,
          askSelf: () => 'granted',
          ask: (node, _claim, call) => this.of(node).claim(call.timeoutMs),
          processesOf: () => [],
          release: () => {},
        },
        slow: noSlowNodes,
        disk: idleDisk,
        onBypass: () => {},
        health: partial({
          isUp: (node) => !this.down.has(node),
          latencyMs: (node) => node.charCodeAt(0),
          usualMs: () => this.usualMs,
        }),
        metrics: {
          readRepairs: { add: () => undefined },
          hedgedReads: { add: () => this.hedges++ },
          sharedReads: { add: (count = 1) => this.sharedReads.push(count) },
        },
        siblingAlarm: { noticed: () => this.siblingAlarms++ },
        repairThrottle: unthrottled,
        discardCorrupt: () => this.givenUp++,
      },
      {
        hedgeFactor: options.hedgeFactor ?? 0,
        hedgeMsMin: 1,
        repairChance: options.repairChance ?? 0,
        repairsMax: 100,
      },
    );
  }

  /** Gives node `a` a newer map. `present` and `next` list the current and new replicas as letters. */
  adopt(present: string, step?: ChangeStep, next?: string): void {
    const owners = partitionOwners(
      [...present].map(nodeId),
      step,
      next === undefined ? undefined : [...next].map(nodeId),
    );
    this.layout.version++;
    this.layout.serving = this.layout.version;
    this.layout.ownersOf = () => owners;
    for (const resolve of this.#awaitingMap.splice(0)) resolve();
  }

  of(name: string): FakeReplica {
    const replica = this.replicas.find(({ node }) => node === name);
    if (replica === undefined) throw new Error(`${name} is not a replica`);
    return replica;
  }

  read(level: ConsistencyLevel, more: Partial<ReadOperation> = {}): ReturnType<Coordinator['read']> {
    return this.coordinator.read({
      bucket,
      recordKey,
      strength: { kind: 'level', level },
      fallback: [],
      minContext: undefined,
      deadlineMs: this.env.clock.monotonicMs() + timeoutMs,
      ...more,
    });
  }

  write(level: ConsistencyLevel, more: Partial<WriteOperation> = {}): ReturnType<Coordinator['write']> {
    return this.coordinator.write({
      bucket,
      recordKey,
      intent: {
        kind: 'write',
        value: Buffer.from('v'),
        // This write doesn't depend on the stored value, so it doesn't read first.
        causality: { kind: 'blind', mode: 'add-sibling' },
        expiry: { kind: 'never' },
        requestId: undefined,
      },
      strength: { kind: 'level', level },
      durability: 'sync-quorum',
      handoff: 'strict',
      deadlineMs: this.env.clock.monotonicMs() + timeoutMs,
      encodeForwarded: () => new Uint8Array(1),
      forwardedUnder: undefined,
      ...more,
    });
  }

  /** Flushes promises and advances time until `running` settles. */
  async end<T>(running: Promise<T>): Promise<T | Failure> {
    let ended = false;
    const result = running
      .catch((error: unknown) => {
        if (error instanceof OperationError) return error.failure;
        throw error;
      })
      .finally(() => {
        ended = true;
      });
    for (let steps = 0; !ended && steps < 3_000; steps++) {
      await new Promise((resolve) => setImmediate(resolve));
      if (!ended) this.env.advance(1);
    }
    if (!ended) throw new Error('the operation did not finish');
    return await result;
  }
}

/** Builds a replica's write result. Without `stored`, the result doesn't wait for the disk. */
export function queued(outcome: CoordinatedWrite, stored?: Promise<void>): Queued<CoordinatedWrite> {
  return { outcome, stored };
}

export function madeOf(record: VersionedRecord): WrittenVersion {
  const dot = record.clock[0];
  if (dot === undefined) throw new Error('the record has no versions');
  const bytes = encodeRecord(record, crc32);
  return { kind: 'written', dot, context: contextOf(record), record, bytes, replayed: false };
}
