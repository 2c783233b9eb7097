import { crc32 } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { type Change, valuesOf } from '../crdt/fields.ts';
import { replicaId } from '../identity.ts';
import type { ConflictPolicy } from '../layout/bucket.ts';
import { updateContent } from '../linearizable/key-content.ts';
import { type Actor, allWrites } from './clocks.ts';
import { type CausalContext, contextOf, hasLiveState, mergeRecords, type VersionedRecord } from './record.ts';
import { decodeRecord, encodedLength, encodeRecord } from './record-codec.ts';
import { deathOf, deathOfEncoded } from './record-death.ts';
import { decide } from './write-decision.ts';
import type { Causality, ClientIntent, UpdateIntent, UpdateRules, WriteDecision } from './write-intent.ts';

const now = 1_000;
const plainWrite = { kind: 'write', expiry: { kind: 'never' }, requestId: undefined } as const;
const count = (change: bigint, name?: string): Change => ({
  path: name === undefined ? [] : [new TextEncoder().encode(name)],
  type: 'count',
  change,
});
const remove = (name: string): Change => ({ path: [new TextEncoder().encode(name)], type: 'remove' });
const member = (text: string): Uint8Array => new TextEncoder().encode(text);
const id = (n: number): Uint8Array => new Uint8Array(16).fill(n);

class Replica {
  record: VersionedRecord | undefined;
  readonly #own: Actor;
  readonly #policy: ConflictPolicy;
  #epochs = 0;
  #time = now;

  constructor(replica: number, policy: ConflictPolicy = 'siblings') {
    this.#own = { replica: replicaId(replica), epoch: 1 };
    this.#policy = policy;
  }

  decide(intent: ClientIntent, rules: Partial<UpdateRules> = {}): WriteDecision {
    const decision = decide(this.record, intent, {
      bucket: { conflictPolicy: this.#policy, siblingsMax: 10 },
      own: { replica: this.#own.replica, epochFloor: 0, nextEpoch: () => ++this.#epochs },
      nowMicros: now,
      tick: (after) => {
        this.#time = Math.max(this.#time, after) + 1;
        return this.#time;
      },
      membersMax: 3,
      peers: 'quorum',
      ...rules,
    });
    if (decision.kind === 'write') this.record = decision.record;
    return decision;
  }

  update(changes: readonly Change[], more: Partial<UpdateIntent> = {}, rules?: Partial<UpdateRules>): string {
    const options = { context: undefined, expiresAt: undefined, setsExpiry: false, requestId: undefined };
    const intent = { kind: 'update', ...options, fingerprint: 1, isRetry: false, changes, ...more } as const;
    const decision = this.decide(intent, rules);
    return decision.kind === 'rejected' ? decision.why : decision.kind;
  }

  write(value: Uint8Array | undefined, causality: Causality, rules?: Partial<UpdateRules>): string {
    const decision = this.decide({ ...plainWrite, value, causality }, rules);
    return decision.kind === 'rejected' ? decision.why : decision.kind;
  }

  take({ record }: Replica): void {
    if (record === undefined) return;
    this.record = this.record === undefined ? record : mergeRecords(this.record, record, this.#policy);
  }

  get shown(): string {
    const { record } = this;
    const values = valuesOf(record?.state?.fields ?? []).map(({ value }) => String(value));
    return [...values, ...(record?.versions ?? []).map(({ value }) => (value ? 'put' : 'deletion'))].join(
      ' ',
    );
  }

  get context(): CausalContext {
    return contextOf(this.record);
  }
}

const overwrite: Causality = { kind: 'blind', mode: 'overwrite' };
const seen = (context: CausalContext): Causality => ({ kind: 'context', context });

test('increments on two replicas add up and converge to the same bytes', () => {
  const [a, b] = [new Replica(1), new Replica(2)];
  a.update([count(5n)]);
  b.update([count(-2n)]);
  a.take(b);
  b.take(a);
  expect([a.shown, b.shown]).toEqual(['3', '3']);
  const bytes = encodeRecord(a.record as VersionedRecord, crc32);
  expect(encodeRecord(b.record as VersionedRecord, crc32)).toEqual(bytes);
  expect(decodeRecord(bytes, crc32)).toEqual(a.record);
  expect(bytes.length).toBe(encodedLength(a.record as VersionedRecord));
});

test('encodes a value of any size independently of other values', () => {
  const [small, large] = [new Replica(1), new Replica(2)];
  small.update([count(1n)]);
  const bytes = encodeRecord(small.record as VersionedRecord, crc32);
  const add = Array.from({ length: 3_000 }, (_, index) => member(`${index}`.padStart(100, '0')));
  large.update([{ path: [], type: 'set', change: { add, remove: [] } }], {}, { membersMax: 10_000 });
  const record = large.record as VersionedRecord;
  for (let times = 0; times < 2; times++) {
    const written = encodeRecord(record, crc32);
    expect(written.length).toBe(encodedLength(record));
    expect(decodeRecord(written, crc32)).toEqual(record);
    expect(encodeRecord(small.record as VersionedRecord, crc32)).toEqual(bytes);
  }
});

test('a replica that lost a counter starts a new row and loses no increments', () => {
  const [a, b] = [new Replica(1), new Replica(2)];
  a.update([count(5n)]);
  b.take(a);
  a.record = undefined;
  a.update([count(1n)]);
  b.take(a);
  a.take(b);
  expect([a.shown, b.shown]).toEqual(['6', '6']);
});

test('a backdated delete precedes later updates and leaves a readable record', () => {
  const replica = new Replica(1, 'last-write-wins');
  replica.update([count(1n)], { requestId: id(1) });
  const { context } = replica;
  for (const later of [2, 3]) replica.update([count(2n)], { requestId: id(later) });
  const causality = { kind: 'context', context } as const;
  replica.decide({ ...plainWrite, value: undefined, causality, keepsLater: true });
  const record = replica.record as VersionedRecord;
  expect(decodeRecord(encodeRecord(record, crc32), crc32)).toEqual(record);
  expect(hasLiveState(record, now)).toBe(true);
});

test('a delete removes what it has seen, and a concurrent increment survives', () => {
  const [a, b] = [new Replica(1), new Replica(2)];
  a.update([count(5n)]);
  b.take(a);
  expect(a.write(undefined, overwrite)).toBe('write');
  expect([a.shown, hasLiveState(a.record, now)]).toEqual(['deletion', false]);
  b.update([count(1n)]);
  a.take(b);
  b.take(a);
  expect([hasLiveState(a.record, now), a.shown]).toEqual([true, '1 deletion']);
  expect(b.record).toEqual(a.record);
  // The next update replaces the tombstone.
  a.update([count(1n)]);
  expect(a.shown).toBe('2');
});

test.for(['siblings', 'last-write-wins'] as const)(
  'with %s, a new counter survives a delete, and a changed counter blocks it',
  (policy) => {
    const flag: Change = { path: [member('flag')], type: 'flag', change: true };
    const [monday, tuesday] = [count(7n, 'monday'), count(2n, 'tuesday')];
    for (const isOtherReplica of [false, true]) {
      const deleteAfter = (read: readonly Change[], ...later: readonly Change[]): string => {
        const [a, b] = [new Replica(2, policy), new Replica(1, policy)];
        a.update(read);
        const { context } = a;
        b.take(a);
        const writer = isOtherReplica ? b : a;
        for (const change of later) writer.update([change]);
        return `${writer.write(undefined, seen(context))}: ${writer.shown}`;
      };
      expect(deleteAfter([monday], tuesday, tuesday)).toBe('write: 4 deletion');
      expect(deleteAfter([flag], tuesday)).toBe('write: 2 deletion');
      expect(deleteAfter([flag], flag)).toBe('write: true deletion');
      expect(deleteAfter([count(7n)], count(2n))).toBe('conflict: 9');
      expect(deleteAfter([monday, tuesday], tuesday, tuesday, tuesday)).toBe('conflict: 7 8');
      // This counter is a new one, but with the same writer, it looks like an increment that was concurrent with the removal.
      expect(deleteAfter([monday, tuesday], remove('tuesday'), tuesday)).toBe(
        isOtherReplica ? 'write: 2 deletion' : 'conflict: 7 2',
      );
      // This delete would remove nothing.
      expect(deleteAfter([monday], remove('monday'), monday)).toBe('conflict: 7');
    }
  },
);

test('a counter keeps one dot for each actor, and the latest one', () => {
  const [a, b] = [new Replica(1), new Replica(2)];
  for (let round = 0; round < 5; round++) {
    a.update([count(1n)]);
    b.take(a);
    b.update([count(1n)]);
    a.take(b);
  }
  expect(a.record?.state?.fields[0]?.dots.map(({ counter }) => counter)).toEqual([1, 1, 5]);
});

test('a delete waits until the replica has reached its context', () => {
  const [a, b] = [new Replica(1), new Replica(2)];
  a.update([count(5n)]);
  const { context } = a;
  b.update([count(1n)]);
  expect(b.write(undefined, seen(context))).toBe('must-read');
  // A replica without the key catches up once, because the key may hold a counter.
  const c = new Replica(3);
  const asking = { peers: 'unread' } as const;
  expect(c.write(undefined, seen(context), asking)).toBe('must-read');
  expect(c.write(undefined, seen(context), { peers: 'quorum' })).toBe('write');
  // The counter still restarts at 0 after such a delete.
  c.take(a);
  expect([c.shown, c.update([count(1n)]), c.shown]).toEqual(['deletion', 'write', '1']);
});

test('a blind delete also covers the state of the other replicas', () => {
  const asking = { peers: 'unread' } as const;
  const [a, b] = [new Replica(1), new Replica(2)];
  a.update([count(5n)]);
  expect(b.write(undefined, overwrite, asking)).toBe('must-read');
  b.take(a);
  a.update([count(1n)]);
  expect(b.write(undefined, overwrite, asking)).toBe('must-read');
  b.take(a);
  // The replica tried to catch up, but too few replicas responded.
  expect(b.write(undefined, overwrite, { ...asking, peers: 'asked' })).toBe('must-read');
  expect(b.write(undefined, overwrite, { ...asking, peers: 'quorum' })).toBe('write');
  a.take(b);
  expect(hasLiveState(a.record, now)).toBe(false);
  // For a plain value, the concurrent write becomes a sibling.
  const c = new Replica(3);
  c.write(member('x'), overwrite);
  expect(c.write(undefined, overwrite, asking)).toBe('write');
});

test('a put with a context does not replace a counter that its replica has missed', () => {
  const asking = { peers: 'unread' } as const;
  const [a, b] = [new Replica(1), new Replica(2)];
  a.update([count(5n)]);
  expect(b.write(member('x'), seen(a.context), asking)).toBe('must-read');
  b.take(a);
  expect(b.write(member('x'), seen(a.context), { ...asking, peers: 'asked' })).toBe('type-mismatch');
  // A new key has no context that could be ahead.
  expect(new Replica(3).write(member('x'), seen(new Replica(4).context), asking)).toBe('write');
});

test('a put and a CRDT cannot replace each other without a delete', () => {
  const a = new Replica(1);
  a.update([count(1n)]);
  expect(a.write(member('x'), overwrite)).toBe('type-mismatch');
  expect(a.write(member('x'), seen(a.context))).toBe('type-mismatch');
  expect(a.write(member('x'), { kind: 'blind', mode: 'reject' })).toBe('key-exists');
  a.write(undefined, overwrite);
  expect(a.write(member('x'), overwrite)).toBe('write');
  expect(a.shown).toBe('put');
  expect(a.update([count(1n)])).toBe('type-mismatch');
  a.write(undefined, overwrite);
  expect([a.update([count(1n)]), a.shown]).toEqual(['write', '1']);
});

test('a concurrent put and update are both visible until a delete', () => {
  const [a, b] = [new Replica(1), new Replica(2)];
  a.update([count(1n)]);
  b.write(member('x'), overwrite);
  a.take(b);
  expect(a.shown).toBe('1 put');
  expect([a.update([count(1n)]), a.write(member('y'), overwrite)]).toEqual([
    'type-mismatch',
    'type-mismatch',
  ]);
  expect(a.write(undefined, seen(a.context))).toBe('write');
  expect([a.shown, hasLiveState(a.record, now), a.update([count(1n)]), a.shown]).toEqual([
    'deletion',
    false,
    'write',
    '1',
  ]);
});

test('with last-write-wins, an earlier put does not reappear after an update', () => {
  const [a, b] = [new Replica(1, 'last-write-wins'), new Replica(2, 'last-write-wins')];
  a.write(member('x'), overwrite);
  b.take(a);
  a.write(undefined, overwrite);
  a.update([count(1n)]);
  a.take(b);
  expect(a.shown).toBe('1 deletion');
});

test('a removal needs a quorum or a context that the replica has reached', () => {
  const [a, b] = [new Replica(1), new Replica(2)];
  a.update([count(1n, 'x'), count(1n, 'y')]);
  const alone = { peers: 'asked' } as const;
  expect(a.update([remove('x')], {}, alone)).toBe('must-read');
  expect(a.update([{ path: [], type: 'flag', change: false }], {}, alone)).toBe('must-read');
  expect(a.update([{ path: [], type: 'flag', change: true }], {}, alone)).toBe('write');
  expect(b.update([remove('x')], { context: a.context }, alone)).toBe('must-read');
  const { context } = a;
  a.update([count(1n, 'y')]);
  expect(a.update([remove('x'), remove('y')], { context }, alone)).toBe('write');
  // `y` has changed since.
  expect(a.shown).toBe('true 2');
});

test('a removal needs a quorum if its context has epochs that are compacted only elsewhere', () => {
  const [a, b] = [new Replica(1), new Replica(2)];
  const add: Change = { path: [], type: 'set', change: { add: [member('m')], remove: [] } };
  const drop: Change = { path: [], type: 'set', change: { add: [], remove: [member('m')] } };
  a.update([add]);
  const closed = { replica: replicaId(1), epoch: 1, counter: allWrites };
  const context = { ...a.context, clock: [closed] };
  expect(b.update([drop], { context }, { peers: 'asked' })).toBe('must-read');
  b.take(a);
  expect([b.update([drop], { context }), b.shown]).toEqual(['write', '']);
});

test('applies a request once, even if it is retried on another replica that has caught up', () => {
  const [a, b] = [new Replica(1), new Replica(2)];
  const request = { requestId: id(1) };
  expect(a.update([count(1n)], request)).toBe('write');
  expect(a.update([count(1n)], request)).toBe('replayed');
  expect(a.update([count(2n)], { ...request, fingerprint: 2 })).toBe('request-id-reused');
  const retry = { ...request, isRetry: true };
  expect(b.update([count(1n)], retry, { peers: 'unreachable' })).toBe('must-read');
  b.take(a);
  expect([b.update([count(1n)], retry, { peers: 'asked' }), b.shown]).toEqual(['replayed', '1']);
});

test('deduplicates a late retry if another replica remembers the first attempt', () => {
  const [a, b] = [new Replica(1), new Replica(2)];
  for (let n = 1; n <= 34; n++) a.update([count(1n)], { requestId: id(n) });
  const attempt = { dot: { replica: replicaId(1), epoch: 1, counter: 1 } };
  const retry = { requestId: id(1), isRetry: true };
  expect(b.update([count(1n)], retry, { attempt })).toBe('must-read');
  b.take(a);
  expect([b.update([count(1n)], retry, { attempt }), b.shown]).toEqual(['replayed', '34']);
});

test('limits members and fields, and lets an oversized value only shrink', () => {
  const a = new Replica(1);
  const add = (...names: string[]): Change => ({
    path: [],
    type: 'set',
    change: { add: names.map(member), remove: [] },
  });
  const drop = (name: string): Change => ({
    path: [],
    type: 'set',
    change: { add: [], remove: [member(name)] },
  });
  expect(a.update([add('a', 'b')])).toBe('write');
  expect(a.update([add('c')])).toBe('too-many-members');
  expect(a.update([add('b')])).toBe('write');
  const b = new Replica(2);
  b.update([add('c', 'd')]);
  a.take(b);
  expect([a.shown, a.update([add('a')])]).toEqual(['97,98,99,100'.split(',').join(), 'write']);
  expect([a.update([drop('a')]), a.update([add('e')])]).toEqual(['write', 'too-many-members']);
});

test('a record can be collected once its value is deleted or has expired', () => {
  const a = new Replica(1);
  const death = (): unknown => {
    const record = a.record as VersionedRecord;
    expect(deathOfEncoded(encodeRecord(record, crc32))).toEqual(deathOf(record));
    return deathOf(record);
  };
  a.update([count(1n)]);
  expect(death()).toBeUndefined();
  a.update([], { setsExpiry: true, expiresAt: 5_000 });
  expect(death()).toEqual({
    deadSinceMicros: 5_000,
    writtenAtMicros: now + 2,
    expiresAtMicros: 5_000,
    ttlMicros: 5_000 - (now + 2),
  });
  a.write(undefined, overwrite);
  expect(death()).toEqual({
    deadSinceMicros: now + 3,
    writtenAtMicros: now + 3,
    expiresAtMicros: 0,
    ttlMicros: 0,
  });
});

test.for<[string, Change]>([
  ['disabling a flag', { path: [], type: 'flag', change: false }],
  ['adding 0 to a counter', count(0n)],
  ['adding 0 to a grow-only counter', { path: [], type: 'countUp', change: 0n }],
  ['adding no members to a set', { path: [], type: 'set', change: { add: [], remove: [] } }],
  ['adding no members to a once-set', { path: [], type: 'onceSet', change: { add: [], remove: [] } }],
])('%s creates no value, so the next update sets the TTL', ([, change]) => {
  for (const policy of ['siblings', 'last-write-wins'] as const) {
    const a = new Replica(1, policy);
    a.update([change]);
    expect(hasLiveState(a.record, now)).toBe(false);
    a.update([count(1n)], { expiresAt: now + 500 });
    expect(a.record?.state?.expiry.expiresAt).toBe(now + 500);
  }
  const absent = { value: undefined, revision: 0 };
  expect(updateContent(absent, [change], 3, 1)).toMatchObject({ kind: 'updated', content: undefined });
});

describe.for(['siblings', 'last-write-wins'] as const)(
  'a put that inherits the expiry under %s',
  (policy) => {
    const readEnd = now + 500;
    const value = member('v');

    /** Writes a value, and returns the steps that can follow a read of it. */
    function afterRead() {
      const a = new Replica(1, policy);
      const put = { ...plainWrite, value, expiry: { kind: 'at', micros: readEnd } } as const;
      a.decide({ ...put, causality: { kind: 'blind', mode: 'overwrite' } });
      const context = contextOf(a.record);
      const causality = { kind: 'context', context } as const;
      const touch = {
        kind: 'touch',
        context,
        condition: undefined,
        expirySum: 0,
        requestId: undefined,
      } as const;
      return {
        touch: (expiresAt: number | undefined) => a.decide({ ...touch, expiresAt }),
        remove: () => a.write(undefined, causality),
        /** Returns the expiry of the new version. */
        update: (nowMicros = now) => {
          a.decide({ ...put, causality, inheritsExpiry: true }, { nowMicros });
          return a.record?.versions.at(-1)?.expiresAt;
        },
      };
    }

    test.for([readEnd + 100, readEnd - 100, undefined])('keeps a touch to %s in a race', (end) => {
      const { touch, update } = afterRead();
      touch(end);
      expect([update(), update()]).toEqual([end, end]);
    });

    test('does not revive a value that a touch has ended', () => {
      const { touch, update } = afterRead();
      touch(now + 100);
      expect(update(now + 200)).toBe(now + 100);
    });

    test('uses the time that was read if the value is gone', () => {
      const { remove, update } = afterRead();
      remove();
      expect(update()).toBe(readEnd);
    });
  },
);
