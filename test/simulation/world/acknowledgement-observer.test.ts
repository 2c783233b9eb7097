import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { encodeRecord } from '../../../src/core/causality/record-codec.ts';
import { replicaId } from '../../../src/core/identity.ts';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { encodeHint } from '../../../src/storage/stores/hint-format.ts';
import { sealValue } from '../../../src/storage/value-envelope.ts';
import { done, HandMadeHistory, seen } from '../../checkers/hand-made-history.ts';
import type { MemoryLoss, WriteAttempt } from '../../checkers/history.ts';
import { AcknowledgementObserver } from './acknowledgement-observer.ts';
import { DiskState } from './disk-state.ts';

const replicas = ['n1', 'n2', 'n3'];
const recordKey = recordKeyOf('b', Buffer.from('k'));
const engineKey = Buffer.concat([Uint8Array.of(1, 0, 0), recordKey]);
/** The write has the dot a2 and starts at 10 ms. */
const nowMs = 100;

class Disks {
  readonly losses: MemoryLoss[] = [];
  readonly #states = new Map([...replicas, 'n4', 'n2-1'].map((node) => [node, new DiskState()]));
  readonly #observer = new AcknowledgementObserver({
    disks: new Map(
      [...this.#states].map(([node, state]) => [
        node,
        {
          entryNow: (key) => state.get(key)?.value,
          durableNow: (key) => state.durable(key)?.value,
        },
      ]),
    ),
    placeOf: () => ({ currentReplicas: replicas, engineKey, recordKey }),
    groupsOf: (_key, mapVersion) => (mapVersion === 7 ? [replicas, ['n2', 'n3', 'n4']] : undefined),
    memoryLosses: this.losses,
    mayBeCollected: () => false,
    nowMs: () => nowMs,
  });

  /** Stores a record on the node that covers replica a's writes up to `counter`. */
  holds(node: string, counter: number, { synced = true, key = engineKey } = {}): this {
    const dot = { replica: replicaId(1), epoch: 1, counter };
    const version = {
      dot,
      clock: [],
      value: Uint8Array.of(1),
      writtenAt: 1,
      expiresAt: undefined,
      requestId: undefined,
    };
    const record = encodeRecord({ clock: [dot], versions: [version] }, crc32);
    const hint = { record, keptAtMicros: 1, receiverMark: 0, counted: true, madeHere: true, unsent: false };
    const payload = key === engineKey ? record : encodeHint(hint);
    return this.puts(node, sealValue(crc32, key, payload), { synced, key });
  }

  puts(node: string, value: Uint8Array, { synced = true, key = engineKey } = {}): this {
    const state = this.#states.get(node) as DiskState;
    state.apply([{ kind: 'put', key, value }], 1);
    if (synced) state.sync();
    return this;
  }

  hints(node: string, replica: string, options: { readonly synced: boolean } = { synced: true }): this {
    const key = Buffer.concat([Uint8Array.of(2, replica.length), Buffer.from(replica), recordKey]);
    return this.holds(node, 2, { ...options, key });
  }

  loses(node: string, atMs: number, lost: MemoryLoss['lost']): this {
    this.losses.push({ node, atMs, lost });
    return this;
  }

  /** Returns the violations at the time of the response, and with `heal` also those when the faults end. */
  told(claim: Parameters<typeof done>[2], heal = false): readonly string[] {
    this.#write(claim);
    if (heal) this.#observer.faultsOver();
    return this.#messages;
  }

  /**
   * Returns the violations when `owners` take over a write that two replicas acknowledged. The joint phase began at `togetherMs`.
   */
  replacedBy(owners: readonly string[], togetherMs = 95, low: readonly string[] = []): readonly string[] {
    this.#write({ acked: 2, synced: 2 });
    this.#observer.ownersReplaced(
      togetherMs,
      () => owners,
      () => low,
    );
    return this.#messages;
  }

  #write(claim: Parameters<typeof done>[2]): void {
    const outcome = done('a2', seen('a2'), claim);
    const history = new HandMadeHistory().put('v', 10, 90, 'a2', { outcome }).history();
    this.#observer.writeDone(history.attempts[0] as WriteAttempt);
  }

  get #messages(): readonly string[] {
    return this.#observer.violations.map(({ checker, message }) => `${checker}: ${message}`);
  }
}

test('accepts accurate acknowledgments', () => {
  expect(new Disks().holds('n1', 2).holds('n3', 2).told({ acked: 2, synced: 2 }, true)).toEqual([]);
  expect(
    new Disks().holds('n1', 2).holds('n3', 2, { synced: false }).told({ acked: 2, synced: 1 }, true),
  ).toEqual([]);
});

test('a superseding version counts as a copy', () => {
  expect(new Disks().holds('n1', 3).holds('n3', 5).told({ acked: 2, synced: 2 }, true)).toEqual([]);
});

test('reports a replica that lacks a write that it acknowledged', () => {
  const disks = new Disks().holds('n1', 2).holds('n2', 1);
  expect(disks.told({ acked: 2, synced: 1 })).toEqual([
    'acknowledgement-claims: put 1 of "v" by writer through n1 (QUORUM, 10 ms - 90 ms) was acknowledged as 1/1/2: ' +
      '2 acknowledged, but only n1 of its replicas hold it',
  ]);
});

test('in the joint phase, each replica set must hold the write', () => {
  const claim = { acked: 2, synced: 2, mapVersion: 7 };
  expect(new Disks().holds('n1', 2).holds('n2', 2).holds('n4', 2).told(claim)).toEqual([]);
  expect(
    new Disks()
      .holds('n1', 2)
      .holds('n2', 2)
      .told({ ...claim, mapVersion: 6 }),
  ).toEqual([]);
  expect(new Disks().holds('n1', 2).holds('n2', 2).told(claim)).toEqual([
    expect.stringMatching(/: 2 of n2, n3, n4 had fsynced, but only n2 of its replicas would keep it$/),
  ]);
});

test('does not count nodes that are not replicas', () => {
  expect(new Disks().holds('n1', 2).holds('n4', 2).told({ acked: 2, synced: 1 })).toHaveLength(1);
});

test('reports a false fsync claim, even over an older fsynced version', () => {
  const disks = new Disks().holds('n1', 2).holds('n2', 1).holds('n2', 2, { synced: false });
  expect(disks.told({ acked: 2, synced: 2 })).toEqual([
    expect.stringMatching(/2 had fsynced, but only n1 of its replicas would keep it$/),
  ]);
});

test('a later unsynced batch does not undo an fsynced one', () => {
  const disks = new Disks().holds('n1', 2).holds('n2', 2).holds('n2', 3, { synced: false });
  expect(disks.told({ acked: 2, synced: 2 })).toEqual([]);
});

test('data loss after the call starts excuses one copy per replica', () => {
  const claim = { acked: 2, synced: 2 };
  expect(new Disks().holds('n1', 2).loses('n2', 20, 'everything').told(claim, true)).toEqual([]);
  expect(new Disks().holds('n1', 2).loses('n2', 5, 'everything').told(claim)).toHaveLength(2);
  expect(new Disks().holds('n1', 2).loses('n4', 20, 'everything').told(claim)).toHaveLength(2);
  const twice = new Disks().loses('n2', 20, 'everything').loses('n2', 30, 'recent');
  expect(twice.told(claim)).toHaveLength(2);
});

test('a power failure does not excuse fsynced data', () => {
  const claim = { acked: 2, synced: 2 };
  expect(new Disks().holds('n1', 2).loses('n2', 20, 'unsynced').told(claim)).toEqual([
    expect.stringContaining('2 had fsynced'),
  ]);
  const buffered = { acked: 2, synced: 0 };
  expect(new Disks().holds('n1', 2).loses('n2', 20, 'unsynced').told(buffered, true)).toEqual([]);
});

test('each replica needs an fsynced or delivered hint', () => {
  const claim = { acked: 0, synced: 0, hinted: 3, coordinator: 'n4' };
  const two = (): Disks => new Disks().hints('n4', 'n1').hints('n4', 'n2');
  expect(two().hints('n4', 'n3').told(claim)).toEqual([]);
  expect(two().holds('n3', 2).told(claim)).toEqual([]);
  const message = expect.stringMatching(/3 hints were kept, but only n1, n2 of its replicas have one$/);
  expect(two().told(claim)).toEqual([message]);
  expect(two().hints('n4', 'n3', { synced: false }).told(claim)).toEqual([message]);
  expect(two().loses('n4', 20, 'everything').told(claim)).toEqual([]);
  expect(two().loses('n4', 20, 'unsynced').told(claim)).toEqual([message]);
});

test('reports a copy that is missing without cause when the faults end', () => {
  const disks = new Disks().holds('n1', 2).holds('n2', 2);
  expect(disks.told({ acked: 2, synced: 2 })).toEqual([]);
  disks.puts('n2', Uint8Array.of(1, 2, 3));
  expect(disks.told({ acked: 1, synced: 1 }, true)).toEqual([]);
  const message = expect.stringMatching(
    /copies-at-heal.* 2 must be left, but only n1 of its replicas hold it/,
  );
  expect(disks.holds('n2', 1).told({ acked: 1, synced: 1 }, true)).toEqual([message]);
});

test('new replicas must hold the writes acknowledged before the joint phase', () => {
  const disks = (): Disks => new Disks().holds('n1', 2).holds('n2', 2);
  const owners = ['n1', 'n2', 'n4'];
  expect(disks().holds('n4', 2).replacedBy(owners)).toEqual([]);
  expect(disks().replacedBy(owners)).toEqual([
    expect.stringMatching(/^next-owners-filled: put 1 .*: n4 became a replica of the key, but lacks it$/),
  ]);
  // Exempt cases: unchanged replicas, a write in the joint phase, a new replica that lost its disk, and no guaranteed copy.
  expect(disks().replacedBy([])).toEqual([]);
  expect(disks().replacedBy(owners, 80)).toEqual([]);
  expect(disks().loses('n4', 96, 'everything').replacedBy(owners)).toEqual([]);
  expect(disks().loses('n1', 92, 'everything').loses('n2', 92, 'everything').replacedBy(owners)).toEqual([]);
});

test('ignores a touch that found no value', () => {
  const outcome = done(undefined, seen(''), { acked: 3, synced: 3 });
  const observer = new AcknowledgementObserver({
    disks: new Map(),
    placeOf: () => ({ currentReplicas: replicas, engineKey, recordKey }),
    groupsOf: (_key, mapVersion) => (mapVersion === 7 ? [replicas, ['n2', 'n3', 'n4']] : undefined),
    memoryLosses: [],
    mayBeCollected: () => false,
    nowMs: () => nowMs,
  });
  const history = new HandMadeHistory().touch(10, 90, undefined, { outcome }).history();
  observer.writeDone(history.attempts[0] as WriteAttempt);
  observer.faultsOver();
  expect(observer.violations).toEqual([]);
});

test('a replica with a low disk may lack a write only if every read quorum still has it', () => {
  const replacedBy = (owners: readonly string[]) =>
    new Disks().holds('n1', 2).holds('n2', 2).replacedBy(owners, 95, ['n3']);
  expect(replacedBy(['n1', 'n3'])).toEqual([]);
  expect(replacedBy(['n3'])).toEqual([
    expect.stringContaining('n3 became a replica of the key, but lacks it'),
  ]);
});

test('a hint on the machine of a replica that acknowledged the write does not count toward a quorum', () => {
  const claim = { acked: 1, synced: 1, hinted: 1, mapVersion: 7 };
  expect(new Disks().holds('n2', 2).hints('n4', 'n3').told(claim)).toEqual([]);
  expect(new Disks().holds('n2', 2).hints('n2-1', 'n3').told(claim)).toEqual([
    expect.stringContaining('needs 2 machines, but is only on {n2}'),
  ]);
});
