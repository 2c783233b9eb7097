import { describe, expect, test } from 'vitest';
import { memoryHistory } from '../../../test/support/fakes/memory-history.ts';
import { replicaId } from '../identity.ts';
import { allWrites, coordinatingActor, type Dot, emptyClock } from './clocks.ts';
import { decideWrite } from './coordinated-write.ts';
import {
  contextOf,
  distinctVersions,
  emptyContext,
  mergeRecords,
  type Version,
  type VersionedRecord,
} from './record.ts';
import { type KeyRequests, receiveRecord, withoutReplaced } from './request-memory.ts';
import type { Causality, WriteDecision } from './write-intent.ts';

describe('duplicates', () => {
  const recordKey = Uint8Array.of(1);

  /** `a1`: the first write of replica 1 ("a") in epoch 1. */
  function dot(text: string): Dot {
    return { replica: replicaId(text.charCodeAt(0) - 96), epoch: 1, counter: Number(text.slice(1)) };
  }

  function clock(text: string): Dot[] {
    return text === '' ? [] : text.split(' ').map(dot);
  }

  const requestOf = (n: number): Uint8Array => new Uint8Array(16).fill(n);

  /** `request` is 0 for a version without a request ID. */
  function version(name: string, seen: string, request: number): Version {
    const requestId = request === 0 ? undefined : requestOf(request);
    const value = Uint8Array.of(request);
    return { dot: dot(name), clock: clock(seen), value, writtenAt: 1, expiresAt: undefined, requestId };
  }

  function record(known: string, ...versions: Version[]): VersionedRecord {
    return { clock: clock(known), versions };
  }

  function names(record: VersionedRecord): string {
    return record.versions
      .map(({ dot: { replica, counter } }) => `${String.fromCharCode(96 + replica)}${counter}`)
      .join(' ');
  }

  /** Returns a request history that contains these versions. */
  function remembering(...versions: Version[]): KeyRequests {
    const memory = memoryHistory();
    memory.add(
      recordKey,
      memory.entriesFor(recordKey, { before: record('', ...versions), after: record('') }),
    );
    return { memory, recordKey };
  }

  class Replica {
    readonly requests: KeyRequests = remembering();
    readonly #name: string;
    record: VersionedRecord | undefined;

    constructor(name: string) {
      this.#name = name;
    }

    get #own(): Parameters<typeof receiveRecord>[3] {
      return { replica: dot(`${this.#name}1`).replica, epochFloor: 0, nextEpoch: () => 1 };
    }

    put(request: number, causality: Causality, value = request): Extract<WriteDecision, { kind: 'write' }> {
      const decision = decideWrite(
        this.record,
        {
          kind: 'write',
          value: Uint8Array.of(value),
          causality,
          expiry: { kind: 'never' },
          requestId: requestOf(request),
        },
        {
          bucket: { conflictPolicy: 'siblings', siblingsMax: 2 },
          own: this.#own,
          nowMicros: 1,
          requests: this.requests,
          tick: (after) => after + 1,
        },
      );
      if (decision.kind !== 'write') throw new Error(`expected a version, but got ${decision.kind}`);
      this.#store(decision.record);
      return decision;
    }

    receive(incoming: VersionedRecord): void {
      this.#store(receiveRecord(this.record, incoming, 'siblings', this.#own, this.requests), incoming);
    }

    #store(after: VersionedRecord, received?: VersionedRecord): void {
      const { memory } = this.requests;
      memory.add(recordKey, memory.entriesFor(recordKey, { before: this.record, received, after }));
      this.record = after;
    }
  }

  const context = (seen: Parameters<typeof contextOf>[0] | typeof emptyContext): Causality => ({
    kind: 'context',
    context: seen !== undefined && 'writtenAt' in seen ? seen : contextOf(seen),
  });

  test.for(['the first attempt arrives late', 'both attempts arrive first'])(
    'a put that was retried on another replica does not reappear after being overwritten: %s',
    (order) => {
      const [b, c] = [new Replica('b'), new Replica('c')];
      // The first attempt times out, so the client sees only the second.
      const first = b.put(1, context(emptyContext));
      const second = c.put(1, context(emptyContext));
      if (order === 'both attempts arrive first') c.receive(first.record);
      const next = c.put(2, context(second.context));
      if (order === 'the first attempt arrives late') c.receive(first.record);
      expect(names(c.record as VersionedRecord)).toBe('c2');
      b.receive(next.record);
      b.receive(c.record as VersionedRecord);
      expect(names(b.record as VersionedRecord)).toBe('c2');
    },
  );

  test('a touch that was retried on another replica does not hide an intervening put', () => {
    const [a, b, c] = [new Replica('a'), new Replica('b'), new Replica('c')];
    const first = a.put(1, context(emptyContext)).record;
    for (const replica of [b, c]) replica.receive(first);
    // A touch writes the value that it has read. Its first attempt reaches one replica.
    const unanswered = a.put(9, context(a.record), 1).record;
    c.receive(b.put(2, context(first)).record);
    c.receive(b.put(9, context(b.record), 2).record);
    c.receive(unanswered);
    const shown = distinctVersions(c.record as VersionedRecord);
    expect(shown.map(({ value }) => value?.[0])).toEqual([1, 2]);
  });

  test('a write that reuses a request ID by mistake is not a duplicate', () => {
    const mistaken = { ...version('b1', '', 1), value: Uint8Array.of(2) };
    const a = new Replica('a');
    a.receive(record('b1', mistaken));
    const other = version('c1', '', 1);
    const next = record('a1 c1', version('a1', 'c1', 3));
    a.receive(record('c1', other));
    a.receive(next);
    expect(names(a.record as VersionedRecord)).toBe('a1 b1');
    const both = new Replica('d');
    both.receive(record('b1', mistaken));
    both.receive(record('c1', other));
    both.put(3, context(record('c1', other)));
    expect(names(both.record as VersionedRecord)).toBe('b1 d1');
  });

  // Columns: name, the two records, the remembered attempts, and the surviving versions.
  test.for<[string, VersionedRecord, VersionedRecord, Version[], string]>([
    ['one version', record('a1', version('a1', '', 1)), record(''), [version('b1', '', 1)], 'a1'],
    [
      'another version has seen a duplicate',
      record('a1', version('a1', '', 1)),
      record('b1 c1', version('c1', 'b1', 2)),
      [version('b1', '', 1)],
      'c1',
    ],
    [
      'the duplicate was evicted',
      record('a1', version('a1', '', 1)),
      record('b1 c1', version('c1', 'b1', 2)),
      [],
      'a1 c1',
    ],
    [
      'one side superseded a duplicate through a single dot, which no clock shows',
      record('a1', version('a1', '', 1)),
      record('b2 c1', version('c1', '', 2)),
      [version('b2', '', 1)],
      'c1',
    ],
    [
      'attempts with different clocks are duplicates too',
      record('a1', version('a1', '', 1)),
      record('b1 c1 d1', version('c1', 'b1 d1', 2)),
      [version('b1', 'd1', 1)],
      'c1',
    ],
    [
      'a retry has itself superseded its first attempt',
      record('a1 b1', version('a1', 'b1', 1)),
      record('b1 c1', version('c1', 'b1', 2)),
      [version('b1', '', 1)],
      'a1 c1',
    ],
    [
      'attempts at two requests have superseded each other, and the older version goes',
      record('a2', version('a2', 'a1', 2)),
      record('b2', { ...version('b2', 'b1', 1), writtenAt: 2 }),
      [version('a1', '', 1), version('b1', '', 2)],
      'b2',
    ],
    [
      'one side has kept only one of the duplicates',
      record('a1 b1', version('a1', '', 1)),
      record('c1', version('c1', '', 2)),
      [version('b1', '', 1)],
      'a1 c1',
    ],
    [
      'duplicates coexist',
      record('a1', version('a1', '', 1)),
      record('b1', version('b1', '', 1)),
      [],
      'a1 b1',
    ],
  ])('a merge drops superseded requests: %s', ([, a, b, remembered, expected]) => {
    const merged = mergeRecords(a, b, 'siblings');
    expect(names(withoutReplaced(merged, a, b, remembering(...remembered)))).toBe(expected);
    expect(names(withoutReplaced(merged, b, a, remembering(...remembered)))).toBe(expected);
  });

  test('duplicates count once toward the sibling limit', () => {
    const a = new Replica('a');
    a.receive(record('b1', version('b1', '', 1)));
    a.receive(record('c1', version('c1', '', 1)));
    a.put(2, { kind: 'blind', mode: 'add-sibling' });
    expect(names(a.record as VersionedRecord)).toBe('a1 b1 c1');
    expect(() => a.put(3, { kind: 'blind', mode: 'add-sibling' })).toThrow(/rejected/);
  });

  test('returns the smallest attempt that the record covers', () => {
    const { memory } = remembering(version('b1', '', 1), version('a1', '', 1), version('c1', '', 1));
    const reported = (known: string): Dot | undefined =>
      memory.attemptSeen(recordKey, requestOf(1), record(known))?.dot;
    expect([reported('a1 b1 c1'), reported('b1 c1'), reported('')]).toEqual([
      dot('a1'),
      dot('b1'),
      undefined,
    ]);
    expect(memory.attemptSeen(Uint8Array.of(2), requestOf(1), record('a1'))).toBeUndefined();
  });

  test('limits the attempts stored for one request ID', () => {
    const a = new Replica('a');
    a.receive(record('b999 c1', version('c1', 'b999', 2)));
    for (let i = 1; i <= 100; i++) a.receive(record(`b${i}`, version(`b${i}`, '', 1)));
    expect(a.requests.memory.attemptsAt(recordKey, requestOf(1)).length).toBe(16);
  });

  test('notes a skipped write, but not one that the replica has received', () => {
    const a = new Replica('a');
    a.receive(record('b1', version('b1', '', 1)));
    a.receive(record('b2', version('b2', 'b1', 2)));
    expect(a.requests.memory.lacksWrites(recordKey)).toBe(false);
    a.receive(record('b4', version('b4', 'b3', 4)));
    expect(a.requests.memory.lacksWrites(recordKey)).toBe(true);
  });

  test.for([
    ['b1', true],
    ['b2', false],
  ] as const)('notes a skipped write behind duplicates that share a touch: after %s', ([last, isSkipped]) => {
    const a = new Replica('a');
    a.receive(record('b1', version('b1', '', 1)));
    if (last === 'b2') a.receive(record('b2', version('b2', 'b1', 2)));
    const touch = { dot: dot('b4'), writtenAt: 2, requestId: requestOf(4) };
    a.receive(record('b4 c1', { ...version('b3', 'b2', 3), touch }, { ...version('c1', 'b2', 3), touch }));
    expect(a.requests.memory.lacksWrites(recordKey)).toBe(isSkipped);
  });

  test('keeps an attempt whose duplicate is in a compacted record', () => {
    const closed = { replica: replicaId(3), epoch: 2, counter: allWrites };
    const duplicate = { ...version('a1', '', 1), clock: [] };
    const other = version('d1', '', 0);
    // Only one of the replicas has compacted the epoch that both writers had seen.
    const before = record('a1 b1 c1 d1', version('a1', 'c1', 1), version('b1', 'c1', 1), other);
    const after = {
      clock: [...clock('a1 b1'), closed, ...clock('d1')],
      versions: [duplicate, { ...duplicate, dot: dot('b1') }, other],
    };
    for (const [a, b] of [
      [before, after],
      [after, before],
    ] as const) {
      const merged = mergeRecords(a, b, 'siblings');
      expect(names(withoutReplaced(merged, a, b, undefined))).toBe('a1 b1 d1');
    }
  });
});

describe('received record', () => {
  const dot = (replica: number, epoch: number, counter: number): Dot => ({
    replica: replicaId(replica),
    epoch,
    counter,
  });
  const own = { replica: replicaId(1), epochFloor: 0, nextEpoch: () => 5 };
  const neverEpoch = { ...own, nextEpoch: () => expect.unreachable('no epoch is needed') };

  function record(clock: Dot[], ...dots: Dot[]): VersionedRecord {
    const value = new Uint8Array(1);
    const rest = { clock: [], value, writtenAt: 1, expiresAt: undefined, requestId: undefined };
    return { clock, versions: dots.map((written) => ({ dot: written, ...rest })) };
  }

  test('stores the incoming record unchanged if there is no local one', () => {
    const incoming = record([dot(2, 1, 1)], dot(2, 1, 1));
    expect(receiveRecord(undefined, incoming, 'siblings', neverEpoch)).toBe(incoming);
  });

  test('keeps the local record if it is up to date', () => {
    const local = record([dot(1, 1, 1), dot(2, 1, 1)], dot(1, 1, 1), dot(2, 1, 1));
    expect(receiveRecord(local, record([dot(2, 1, 1)], dot(2, 1, 1)), 'siblings', neverEpoch)).toBe(local);
  });

  test.for<[string, VersionedRecord | undefined]>([
    ['it has no record', undefined],
    ['it has lost its latest write', record([dot(1, 1, 1)], dot(1, 1, 1))],
    ['it never wrote this record', record([dot(3, 1, 1)])],
  ])('a replica that discovers its own lost writes starts an epoch without a version: %s', ([, local]) => {
    const incoming = record([dot(1, 1, 2), dot(2, 1, 1)], dot(1, 1, 2), dot(2, 1, 1));
    const kept = receiveRecord(local, incoming, 'siblings', own);
    expect(kept.clock).toContainEqual(dot(1, 5, 1));
    expect(kept.clock).toContainEqual(dot(1, 1, 2));
    expect(kept.versions.some((version) => version.dot.epoch === 5)).toBe(false);
    expect(kept.versions.filter((version) => version.dot.counter === 2)).toHaveLength(1);
    // The loss is recorded, so receiving the record again doesn't start another epoch.
    expect(receiveRecord(kept, incoming, 'siblings', neverEpoch)).toBe(kept);
    // Epochs below the floor are never reused.
    const raised = { ...neverEpoch, epochFloor: 2 };
    expect(receiveRecord(local, incoming, 'siblings', raised).clock).not.toContainEqual(dot(1, 5, 1));
    expect(coordinatingActor(incoming.clock, emptyClock, { ...own, epochFloor: 2 }).epoch).toBe(5);
  });
});
