import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import type { Version } from '../../../src/core/causality/record.ts';
import { encodeRecord } from '../../../src/core/causality/record-codec.ts';
import { replicaId } from '../../../src/core/identity.ts';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { Value } from '../../../src/gen/kindred/v1/types.ts';
import { sealValue } from '../../../src/storage/value-envelope.ts';
import type { MemoryLoss } from '../../checkers/history.ts';
import { CollectionObserver, hybridAheadMs } from './collection-observer.ts';
import type { DiskCopy } from './simulated-disk.ts';

const graceMs = 12_000;
const engineKey = Buffer.concat([Uint8Array.of(1, 0, 0), recordKeyOf('b', Buffer.from('k'))]);

type Listener = (key: Uint8Array, value: Uint8Array) => void;

/** Three replicas of one key, with a manual clock. */
class Replicas {
  readonly losses: MemoryLoss[] = [];
  readonly #held = new Map<string, Uint8Array>();
  readonly #stored = new Map<string, Listener>();
  readonly #removed = new Map<string, Listener>();
  readonly #copied = new Map<string, (copy: DiskCopy) => void>();
  readonly #replaced = new Map<string, (copy: DiskCopy | undefined) => void>();
  readonly #observer: CollectionObserver;
  #nowMs = 0;

  constructor(clockErrorMs = 0) {
    const replicas = ['n1', 'n2', 'n3'];
    const disks = replicas.map((node) => {
      const disk = {
        onStored: (listener: Listener) => this.#stored.set(node, listener),
        onRecordRemoved: (listener: Listener) => this.#removed.set(node, listener),
        onCopied: (listener: (copy: DiskCopy) => void) => this.#copied.set(node, listener),
        onReplaced: (listener: (copy: DiskCopy | undefined) => void) => this.#replaced.set(node, listener),
        entryNow: () => this.#held.get(node),
      };
      return [node, disk] as const;
    });
    this.#observer = new CollectionObserver(
      {
        disks: new Map(disks),
        replicasOf: () => replicas,
        memoryLosses: this.losses,
        nowMs: () => this.#nowMs,
        clockErrorMsMax: () => clockErrorMs,
        wallMicrosMax: () => this.#nowMs * 1_000,
      },
      { graceMs, microsAtZero: 0 },
    );
  }

  value(node: string, atMs: number, expiresAt?: number): this {
    const version = versionOf(1, {
      expiresAt,
      value: Value.encode(Value.create({ data: Buffer.from('v1') })).finish(),
    });
    return this.#store(node, atMs, [version], 1);
  }

  /** Stores a tombstone that supersedes the value, with the timestamp `writtenMs`. */
  tombstone(node: string, atMs: number, writtenMs: number): this {
    return this.#store(node, atMs, [versionOf(2, { writtenAt: writtenMs * 1_000 })], 2);
  }

  loses(node: string, atMs: number, lost: MemoryLoss['lost']): this {
    this.losses.push({ node, atMs, lost });
    return this;
  }

  /** Copies the node's disk, and returns a function that restores the copy. */
  copy(node: string): () => this {
    const copy: DiskCopy = { entries: new Map(), marks: [] };
    this.#copied.get(node)?.(copy);
    const value = this.#held.get(node) as Uint8Array;
    return () => {
      this.#held.set(node, value);
      this.#replaced.get(node)?.(copy);
      return this;
    };
  }

  empty(node: string): this {
    this.#replaced.get(node)?.(undefined);
    return this;
  }

  /** Removes the record and returns the violations. */
  removedAt(node: string, atMs: number): readonly string[] {
    this.#nowMs = atMs;
    const value = this.#held.get(node) as Uint8Array;
    this.#held.delete(node);
    this.#removed.get(node)?.(engineKey, value);
    expect(this.#observer.collected).toBe(1);
    return this.#observer.violations.map(({ message }) => message);
  }

  #store(node: string, atMs: number, versions: readonly Version[], counter: number): this {
    this.#nowMs = atMs;
    const record = encodeRecord({ clock: [{ replica: replicaId(1), epoch: 1, counter }], versions }, crc32);
    const value = sealValue(crc32, engineKey, record);
    this.#held.set(node, value);
    this.#stored.get(node)?.(engineKey, value);
    return this;
  }
}

function versionOf(counter: number, more: Partial<Version>): Version {
  return {
    dot: { replica: replicaId(1), epoch: 1, counter },
    clock: counter === 1 ? [] : [{ replica: replicaId(1), epoch: 1, counter: counter - 1 }],
    value: undefined,
    writtenAt: 0,
    expiresAt: undefined,
    requestId: undefined,
    ...more,
  };
}

test('allows collecting an old tombstone that all replicas hold', () => {
  const replicas = new Replicas().tombstone('n1', 1_000, 900).tombstone('n2', 1_000, 900);
  expect(replicas.removedAt('n1', 14_000)).toEqual([]);
});

test('reports a tombstone that was held for less than the grace period', () => {
  const replicas = new Replicas().tombstone('n1', 5_000, 900);
  expect(replicas.removedAt('n1', 14_000)).toEqual([
    'n1 removed b/k from its disk: it was stored there 9000 ms ago, but the grace period is 12000 ms',
  ]);
});

test('a restored disk keeps the original storage time of a tombstone', () => {
  const replicas = new Replicas().tombstone('n1', 1_000, 900);
  const restore = replicas.copy('n1');
  replicas.tombstone('n1', 9_000, 901);
  expect(restore().removedAt('n1', 14_000)).toEqual([]);
});

test('the grace period restarts when a tombstone returns to a wiped disk', () => {
  const replicas = new Replicas().tombstone('n1', 1_000, 900).empty('n1').tombstone('n1', 5_000, 900);
  expect(replicas.removedAt('n1', 14_000)).toEqual([
    'n1 removed b/k from its disk: it was stored there 9000 ms ago, but the grace period is 12000 ms',
  ]);
});

test('reports a deletion that is too recent on every clock', () => {
  expect(new Replicas().tombstone('n1', 1_000, 9_000).removedAt('n1', 14_000)).toEqual([
    `n1 removed b/k from its disk: it had been dead for at most ${5_000 + hybridAheadMs} ms, but the grace period is 12000 ms`,
  ]);
  expect(new Replicas(7_000).tombstone('n1', 1_000, 9_000).removedAt('n1', 14_000)).toEqual([]);
});

test('reports a collection while another replica holds the deleted value', () => {
  const replicas = (): Replicas => new Replicas().value('n3', 500).tombstone('n1', 1_000, 900);
  expect(replicas().removedAt('n1', 14_000)).toEqual([
    'n1 removed b/k from its disk: n3 still holds 1/1/1 ("v1"), which it had superseded',
  ]);
  // The disk was rolled back after anti-entropy, so its peers will fence it.
  expect(replicas().loses('n3', 13_000, 'recent').removedAt('n1', 14_000)).toEqual([]);
  expect(replicas().loses('n3', 900, 'recent').removedAt('n1', 14_000)).toHaveLength(1);
  expect(replicas().loses('n3', 13_000, 'unsynced').removedAt('n1', 14_000)).toHaveLength(1);
});

test('reports the removal of a live value', () => {
  expect(new Replicas().value('n1', 500).removedAt('n1', 60_000)).toEqual([
    'n1 removed b/k from its disk: it holds live values: 1/1/1 ("v1")',
  ]);
});

test('an earlier clock error does not excuse the removal of a value before it expires', () => {
  const holding = (): Replicas => new Replicas(86_400_000).value('n1', 0, 60_000_000);
  expect(holding().removedAt('n1', 59_000)).toEqual([expect.stringContaining('at least 1000 ms left')]);
  expect(holding().removedAt('n1', 60_000)).toEqual([]);
});
