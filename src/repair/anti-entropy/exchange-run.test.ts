// @module-tag gate

import fc from 'fast-check';
import { expect, test, vi } from 'vitest';
import { ComparableReplica } from '../../../test/support/services/comparable-replica.ts';
import { compare, pair, twoMembers as two } from '../../../test/support/services/compared-pair.ts';
import { adoptMap, bucketOf, keyOf, replace } from '../../../test/support/services/wired-node.ts';
import { compareBytes } from '../../core/bytes.ts';
import { nodeId, partitionId } from '../../core/identity.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import { unthrottled } from '../../core/rate-limit/throttle.ts';
import type { RarePath } from '../../env/rare-path.ts';
import { systemEnv } from '../../env/system-env.ts';
import { ReplicaError_Kind } from '../../gen/kindred/peer/v1/peer.ts';
import type { CallOutcome } from '../../peer-link/call-outcome.ts';
import type { ReplyBody } from '../../peer-link/peer-calls.ts';
import { noCounts, runExchange } from './exchange-run.ts';

/** The durable watermark, which rises whenever a peer makes the replica flush. */
const markOf = ({ node }: ComparableReplica): number => node.store.identity.storedMark;

/** Returns the keys that the replica defers to a repair across all replicas. */
function keysLeftBy({ node }: ComparableReplica): readonly string[] {
  const keys: string[] = [];
  replace(node.coordinator, { repairLater: (_bucket, key) => void keys.push(Buffer.from(key).toString()) });
  return keys;
}

test('two equal replicas exchange only a few hundred bytes', async () => {
  const { a, b } = await pair();
  for (let i = 0; i < 100; i++) await b.receive(`k${i}`, await a.write(`k${i}`, `v${i}`));
  const markBefore = markOf(b);
  const { outcome, counts } = await compare(a, b);
  const { replicaId, generation, openedAtMark } = b.hello;
  expect(markOf(b)).toBeGreaterThan(markBefore);
  expect(outcome).toEqual({
    kind: 'equal',
    isPeerReliable: true,
    storedMark: markOf(b),
    process: { replicaId, generation, openedAtMark },
    mapVersion: 1,
    store: { replica: replicaId, newestEpoch: b.node.closing.ownStore.newestEpoch, keepsHints: false },
  });
  expect(counts).toMatchObject({ progress: 1, partitionsCompared: 8, keysCompared: 0, keysRepaired: 0 });
  expect(a.traffic.calls).toBe(2);
  expect(a.traffic.bytes).toBeLessThan(200);
});

test("reports the peer's log position from the start of the exchange, because later writes were not compared", async () => {
  const { a, b } = await pair();
  await b.write('k', 'v');
  replace(b.node.changeFeed, { writtenPlace: { log: 1, position: 1 } });
  b.intercept = ({ $case }) => {
    if ($case === 'listLeaf') replace(b.node.changeFeed, { writtenPlace: { log: 1, position: 2 } });
    return undefined;
  };
  expect((await compare(a, b)).outcome).toMatchObject({ kind: 'equal', place: { log: 1, position: 1 } });
  expect(b.node.changeFeed.writtenPlace?.position).toBe(2);
});

test('restores a record that is cached in memory but lost on disk', async () => {
  const { a, b } = await pair();
  for (let i = 0; i < 20; i++) await b.receive(`k${i}`, await a.write(`k${i}`, `v${i}`));
  const place = a.records.place(keyOf('k3'));
  expect(a.records.read(place.recordKey).kind).toBe('found');
  await a.store.remove(place.partition, place.recordKey, { sync: true });
  await a.trees.rebuild(place.partition);
  const { counts } = await compare(a, b);
  expect(counts.keysRepaired).toBe(1);
  expect((await a.contents()).size).toBe(20);
});

test('merges every kind of difference, and leaves nothing for a second exchange', async () => {
  await fc.assert(
    fc.asyncProperty(
      fc.array(fc.tuple(fc.constantFrom('a', 'b', 'both'), fc.integer({ min: 0, max: 30 }), fc.boolean()), {
        maxLength: 60,
      }),
      async (writes) => {
        const { a, b } = await pair();
        const touched = new Set<string>();
        for (const [where, number, deletes] of writes) {
          const key = `k${number}`;
          const value = deletes ? undefined : `${where}${touched.size}`;
          const here = where === 'b' ? b : a;
          const record = await here.write(key, value);
          if (where === 'both') await b.receive(key, record);
          else touched.add(key);
        }
        const before = new Map([...(await a.contents()), ...(await b.contents())]);
        const differed = [...before.keys()].filter((key) => !same(a, b, key));
        const first = await compare(a, b);
        expect(first.outcome.kind).toBe('equal');
        expect(first.counts.keysRepaired).toBe(differed.length);
        expect(await a.contents()).toEqual(await b.contents());
        expect([...(await a.contents()).keys()].sort()).toEqual([...before.keys()].sort());
        for (const [from, to] of [
          [a, b],
          [b, a],
        ] as const) {
          const again = await compare(from, to);
          expect(again.outcome.kind).toBe('equal');
          expect(again.counts).toMatchObject({ keysDiffering: 0, keysRepaired: 0, calls: 2 });
        }
      },
    ),
    { numRuns: 60 },
  );
});

function same(a: ComparableReplica, b: ComparableReplica, recordKey: string): boolean {
  const [one, other] = [a, b].map(({ records }) => records.read(Buffer.from(recordKey)));
  return JSON.stringify(one) === JSON.stringify(other);
}

test('sends the current record after waiting for the throttle', async () => {
  const { a, b } = await pair();
  await a.write('k', 'value');
  const sent: Uint8Array[] = [];
  let hasRead = false;
  b.intercept = (body) => {
    if (body.$case === 'read') hasRead = true;
    if (body.$case === 'merge') sent.push(body.value.record.slice());
    return undefined;
  };
  let deletion: Uint8Array | undefined;
  const take = async (): Promise<void> => {
    // The next call after the read is the merge.
    if (hasRead && deletion === undefined) deletion = await a.write('k', undefined);
  };
  const { outcome } = await compare(a, b, { throttle: { take } });
  expect(outcome.kind).toBe('equal');
  expect(sent).toEqual([deletion]);
});

test('gives the same result for any page size', async () => {
  const env = systemEnv();
  const rarePath = (path: RarePath): boolean =>
    path === 'comparison-page-of-one' && env.random.fraction() < 0.7;
  const { a, b } = await pair({ ...two, partitions: 8, env: { ...env, rarePath } });
  let listings = 0;
  b.intercept = ({ $case }) => {
    if ($case === 'listLeaf') listings++;
    return undefined;
  };
  let different = 0;
  for (let i = 0; i < 200; i++) {
    const record = await a.write(`k${i}`, 'v');
    if (i % 3 > 0) await b.receive(`k${i}`, record);
    if (i % 5 === 0) await b.write(`k${i}`, 'w');
    if (i % 3 === 0 || i % 5 === 0) different++;
  }
  const { outcome, counts } = await compare(a, b);
  expect(outcome.kind).toBe('equal');
  expect(counts.keysRepaired).toBe(different);
  // With full pages, one listing for each of the eight partitions would be enough.
  expect(listings).toBeGreaterThan(8);
  expect(await a.contents()).toEqual(await b.contents());
});

test('one key of 100,000 is found and repaired with less than 64 KiB', { tags: 'slow' }, async () => {
  const options = { ...two, partitions: 4096 };
  const { a, b } = await pair(options);
  // Write the keys in storage order, because the in-memory engine is slow otherwise.
  const keys = Array.from({ length: 100_000 }, (_, i) => `key-${i}`);
  const placed = keys.map((key) => ({ key, ...a.records.place(keyOf(key)) }));
  placed.sort((x, y) => x.partition - y.partition || compareBytes(x.recordKey, y.recordKey));
  for (let from = 0; from < placed.length; from += 10_000) {
    const some = placed.slice(from, from + 10_000);
    await Promise.all(some.map(async ({ key }) => b.receive(key, await a.write(key, `value of ${key}`))));
  }
  await b.write('key-4711', 'another value');
  const { outcome, counts } = await compare(a, b);
  expect(outcome.kind).toBe('equal');
  expect(counts).toMatchObject({ keysDiffering: 1, keysRepaired: 1 });
  expect(a.traffic.bytes).toBeLessThan(64 * 1024);
  // The reported byte count is a close upper bound.
  expect(counts.bytesExchanged).toBeGreaterThanOrEqual(a.traffic.bytes);
  expect(counts.bytesExchanged).toBeLessThan(a.traffic.bytes * 1.5);
  expect(a.traffic.bytes).toBeLessThan(4096);
  expect(a.traffic.calls).toBeLessThan(12);
});

test('a dry run counts differences without repairing them, and a bucket repair touches only that bucket', async () => {
  const buckets = [bucketOf('default', 2), bucketOf('other', 2)];
  const { a, b } = await pair({ ...two, buckets });
  for (let i = 0; i < 20; i++) await a.write(`k${i}`, 'v', i < 5 ? 'other' : 'default');
  const before = [await a.contents(), await b.contents()];
  const mark = markOf(b);
  const dry = await compare(a, b, { dryRun: true });
  expect(dry.outcome).toEqual({ kind: 'looked' });
  expect(dry.counts).toMatchObject({ keysDiffering: 20, keysRepaired: 0 });
  expect([await a.contents(), await b.contents()]).toEqual(before);
  expect(markOf(b)).toBe(mark);

  const one = await compare(a, b, { bucket: 'other' });
  expect(one.outcome).toEqual({ kind: 'looked' });
  expect(one.counts).toMatchObject({ keysDiffering: 5, keysRepaired: 5 });
  expect((await b.contents()).size).toBe(5);
});

test('a dry run sends no records, counts like a repair, and skips tombstones that one side has collected', async () => {
  const aged = new Set<string>();
  const isAged = (recordKey: Uint8Array): boolean => aged.has(Buffer.from(recordKey).toString());
  const { a, b } = await pair({ ...two, isAged });
  const long = 'x'.repeat(10_000);
  for (let i = 0; i < 10; i++) await a.write(`own${i}`, long);
  for (let i = 0; i < 10; i++) await b.write(`theirs${i}`, long);
  for (let i = 0; i < 10; i++) {
    await b.receive(`both${i}`, await a.write(`both${i}`, long));
    await a.write(`both${i}`, `${long}y`);
  }
  await a.write('collected', undefined);
  aged.add(Buffer.from(keyOf('collected')).toString());
  const asked = new Set<string>();
  b.intercept = (body) => {
    asked.add(body.$case === 'read' ? `read ${body.value.digestOnly}` : body.$case);
    return undefined;
  };
  const dry = await compare(a, b, { dryRun: true });
  expect(dry.counts).toMatchObject({ keysDiffering: 30, keysRepaired: 0, keysLeft: 0 });
  expect(dry.counts.bytesExchanged).toBeLessThan(10_000);
  expect([...asked].sort()).toEqual(['listLeaf', 'read true', 'readTree']);
  const { counts } = await compare(a, b);
  expect(counts).toMatchObject({ keysDiffering: 30, keysRepaired: 30 });
  expect((await compare(a, b, { dryRun: true })).counts.keysDiffering).toBe(0);
});

test('compares each replication factor separately, and only in shared partitions', async () => {
  const buckets = [bucketOf('default', 2), bucketOf('wide', 3)];
  const options = { members: ['a', 'b', 'c'], partitions: 16, buckets };
  const a = await ComparableReplica.open('a', options);
  const b = await ComparableReplica.open('b', options);
  for (let i = 0; i < 50; i++) {
    await a.write(`k${i}`, 'v');
    await a.write(`k${i}`, 'v', 'wide');
  }
  expect((await compare(a, b, { ownerClass: stableOwnerClass(3) })).counts.keysRepaired).toBe(50);
  const { counts } = await compare(a, b, { ownerClass: stableOwnerClass(2) });
  // `a` and `b` are the two replicas of a third of the partitions.
  expect(counts.keysRepaired).toBeGreaterThan(5);
  expect(counts.keysRepaired).toBeLessThan(35);
});

test('does not restore a tombstone that one side has collected', async () => {
  const aged = new Set<string>();
  const isAged = (recordKey: Uint8Array): boolean => aged.has(Buffer.from(recordKey).toString());
  const { a, b } = await pair({ ...two, isAged });
  await b.receive('both', await a.write('both', 'v'));
  // `b` has collected this tombstone, and `a` is about to.
  await a.write('collected', 'v');
  await a.write('collected', undefined);
  aged.add(Buffer.from(keyOf('collected')).toString());
  const { outcome, counts } = await compare(a, b);
  expect(outcome.kind).toBe('equal');
  expect(counts).toMatchObject({ keysDiffering: 0, keysRepaired: 0 });
  expect((await b.contents()).size).toBe(1);
  expect((await compare(b, a)).counts.keysRepaired).toBe(0);

  // A replica that missed the deletion receives the tombstone, even if it's aged.
  aged.clear();
  const value = await a.write('missed', 'v');
  await b.receive('missed', value);
  await a.write('missed', undefined);
  aged.add(Buffer.from(keyOf('missed')).toString());
  expect((await compare(b, a)).counts.keysRepaired).toBe(2);
  expect(await a.contents()).toEqual(await b.contents());
});

const busy: CallOutcome = {
  kind: 'reply',
  reply: {
    $case: 'error',
    value: { kind: ReplicaError_Kind.KIND_OVERLOADED, message: 'busy', layoutVersion: 0 },
  },
};

test('retries when the peer is briefly busy', async () => {
  const { a, b } = await pair();
  await a.write('k', 'v');
  let rejected = 0;
  b.intercept = () => (rejected++ % 2 === 0 ? busy : undefined);
  const { outcome, counts } = await compare(a, b);
  expect(outcome.kind).toBe('equal');
  expect(counts.keysRepaired).toBe(1);
});

test.each([
  ['lost', { kind: 'lost', reason: 'reset' }],
  ['not sent', { kind: 'not-sent', reason: 'not-connected' }],
  ['timed out', { kind: 'timed-out', sent: true }],
] as const)('ends the exchange if any call is %s', async (_name, instead) => {
  for (const which of ['readTree', 'listLeaf', 'read', 'merge', 'endComparison']) {
    const { a, b } = await pair();
    for (let i = 0; i < 20; i++) await a.write(`k${i}`, 'v');
    for (let i = 10; i < 30; i++) await b.write(`k${i}`, 'w');
    b.intercept = ({ $case }) => ($case === which ? instead : undefined);
    expect((await compare(a, b)).outcome).toMatchObject({ kind: 'failed', why: 'away' });
    b.intercept = () => undefined;
    expect((await compare(a, b)).outcome.kind).toBe('equal');
    expect(await a.contents()).toEqual(await b.contents());
  }
});

test('fails if the peer restarts during the exchange', async () => {
  const { a, b } = await pair();
  b.intercept = ({ $case }) => {
    if ($case === 'endComparison') b.hello = { ...b.hello, generation: 2 };
    return undefined;
  };
  expect((await compare(a, b)).outcome).toMatchObject({ kind: 'failed', why: 'away' });
  b.intercept = () => undefined;
  expect((await compare(a, b)).outcome.kind).toBe('equal');
});

test('leaves a corrupt record on the peer to a repair that reads all replicas', async () => {
  const { a, b } = await pair();
  await b.receive('k', await a.write('k', 'v'));
  await a.write('other', 'v');
  const [left, mark] = [keysLeftBy(a), markOf(b)];
  b.intercept = ({ $case, ...call }) => {
    const { value } = call as { value: { key?: Uint8Array } };
    if (
      $case !== 'read' ||
      Buffer.from(value.key ?? []).toString() !== Buffer.from(keyOf('other')).toString()
    ) {
      return undefined;
    }
    const error = { kind: ReplicaError_Kind.KIND_RECORD_DAMAGED, message: '', layoutVersion: 0 };
    return { kind: 'reply', reply: { $case: 'error', value: error } };
  };
  const { outcome, counts } = await compare(a, b);
  expect(outcome).toEqual({ kind: 'looked' });
  expect(counts).toMatchObject({ keysDiffering: 1, keysRepaired: 0, keysLeft: 1 });
  expect(left).toEqual([Buffer.from(keyOf('other')).toString()]);
  expect(markOf(b)).toBe(mark);
});

test('does not replace a corrupt local record with the copy of a single peer', async () => {
  const { a, b } = await pair();
  await b.write('k', 'v');
  vi.spyOn(a.records, 'readStored').mockReturnValue({ kind: 'corrupt' });
  const merge = vi.spyOn(a.records, 'merge');
  const left = keysLeftBy(a);
  await compare(a, b);
  expect(merge).not.toHaveBeenCalled();
  expect(left).toEqual([Buffer.from(keyOf('k')).toString()]);
});

test('ends the exchange on malformed hashes or listings', async () => {
  const responses: readonly (readonly [string, ReplyBody])[] = [
    ['readTree', { $case: 'treeHashes', value: { ready: true, hashes: new Uint8Array(7) } }],
    ['readTree', { $case: 'hintKept', value: { stored: true } }],
    ['listLeaf', { $case: 'leafEntries', value: { entries: [], more: true } }],
    ['endComparison', { $case: 'treeHashes', value: { ready: true, hashes: new Uint8Array() } }],
  ];
  for (const [which, reply] of responses) {
    const { a, b } = await pair();
    await a.write('k', 'v');
    b.intercept = ({ $case }) => ($case === which ? { kind: 'reply', reply } : undefined);
    expect((await compare(a, b)).outcome).toMatchObject({ kind: 'failed', why: 'malformed' });
  }
});

test('reports incomplete trees, and stops on request', async () => {
  const { a, b } = await pair();
  await a.write('k', 'v');
  b.intercept = ({ $case }) =>
    $case === 'readTree'
      ? {
          kind: 'reply',
          reply: { $case: 'treeHashes', value: { ready: false, hashes: new Uint8Array() } },
        }
      : undefined;
  expect((await compare(a, b)).outcome).toEqual({ kind: 'not-ready', where: 'there' });
  expect((await compare(a, b, { ownerClass: stableOwnerClass(3) })).outcome).toEqual({
    kind: 'not-ready',
    where: 'here',
  });
  b.intercept = () => undefined;
  expect((await compare(a, b, { signal: AbortSignal.abort() })).outcome).toEqual({ kind: 'stopped' });
  expect(await b.contents()).toEqual(new Map());
});

test('requires both nodes to have the same map, and ends if the map changes', async () => {
  const { a, b } = await pair();
  for (let i = 0; i < 20; i++) await a.write(`k${i}`, 'v');
  adoptMap(b.node);
  const otherMap = { kind: 'failed', why: 'other-map' };
  expect((await compare(a, b)).outcome).toMatchObject(otherMap);
  expect((await b.contents()).size).toBe(0);

  // The local map changes when the first record is sent, so the rest are neither sent nor counted as left.
  adoptMap(a.node);
  b.intercept = (body) => {
    if (body.$case === 'merge' && a.node.layout.version === 2) adoptMap(a.node);
    return undefined;
  };
  const { outcome, counts } = await compare(a, b);
  expect(outcome).toMatchObject(otherMap);
  expect(counts.keysLeft).toBe(0);

  adoptMap(b.node);
  b.intercept = (body) => {
    if (body.$case === 'endComparison' && a.node.layout.version === 3) adoptMap(a.node);
    return undefined;
  };
  expect((await compare(a, b)).outcome).toMatchObject(otherMap);
  adoptMap(b.node);
  expect((await compare(a, b)).outcome).toMatchObject({ kind: 'equal', mapVersion: 4 });
});

test('adopts the collection progress of the peer before reporting success', async () => {
  const { a, b } = await pair({ ...two, members: ['a', 'b', 'c'], buckets: [bucketOf('default', 2)] });
  const process = { replicaId: 5, generation: 6, openedAtMark: 7 };
  const collected = [{ partition: partitionId(3), diedAt: 1.7e15 }];
  const fences = [{ nodeId: nodeId('c'), ...process, mark: Number.MAX_SAFE_INTEGER }];
  const { endComparison } = b.node.peerCalls;
  replace(b.node.peerCalls, {
    endComparison: async (...call) => {
      const { value } = (await endComparison(...call)) as Extract<ReplyBody, { $case: 'comparisonEnded' }>;
      return { $case: 'comparisonEnded', value: { ...value, collected, fences } };
    },
  });
  expect((await compare(a, b)).outcome.kind).toBe('equal');
  expect(a.node.store.tombstones.collected(partitionId(3)).diedMicros).toBe(1.7e15);
  expect(a.node.exchanges.fences()).toEqual([{ node: 'c', process, mark: Number.MAX_SAFE_INTEGER }]);
  const take = async (): Promise<void> => {
    adoptMap(a.node);
  };
  const slow = { ...a.comparing(b), history: { take, awaitJournal: () => undefined } };
  const request = {
    peer: b.id,
    ownerClass: stableOwnerClass(2),
    scope: 'owned' as const,
    bucket: undefined,
    dryRun: false,
    throttle: unthrottled,
    signal: new AbortController().signal,
  };
  expect(await runExchange(slow, request, noCounts())).toMatchObject({ kind: 'failed', why: 'other-map' });
});
