/** Of two writes that don't overlap, the later one wins, even if its coordinator has missed the earlier one and a clock is wrong. */

import { describe, expect, test } from 'vitest';
import { Origin } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import type { PeerCall } from './harness/peer-traffic.ts';
import { at, keyOf, names, valuesOf } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const key = 'latest:k';
const hourMicros = 3_600_000_000;
const withId = (retry = false) => ({ options: { requestId: Buffer.alloc(16, 1), retry } });
const seen = ({ context }: { context: Uint8Array }) =>
  ({ causality: { $case: 'context', value: context } }) as const;
const merges = (sender: string, receiver: string) => (sent: PeerCall) =>
  sent.from === sender && sent.to === receiver && sent.call.$case === 'merge';
const isWrite = (call: PeerCall['call']) =>
  call.$case === 'merge' && call.value.origin === Origin.ORIGIN_WRITE;
const unknownOutcome = { detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN } };

async function start(regions?: Readonly<Record<string, number>>): Promise<SimulatedCluster> {
  const cluster = await SimulatedCluster.start({
    buckets: [{ name: 'latest', conflict_policy: 'last-write-wins', copies: regions }],
    settings: { anti_entropy: { enabled: false }, hints: { bytes_max: 0 } },
    ...(regions && { regions, roundTripMs: 20 }),
  });
  await cluster.advance(5_000);
  return cluster;
}

/** Cuts off one node, and writes `first` through the others while their clocks are an hour ahead. Then corrects the clocks. */
async function putInFuture(cluster: SimulatedCluster, missing = 'n3', more = {}): Promise<void> {
  const others = cluster.nodes.filter(({ id }) => id !== missing);
  const moveClocks = async (byMicros: number): Promise<void> => {
    for (const { process } of others) process.clock.jump(byMicros);
    await cluster.advance(5_000);
  };
  let isLost = true;
  cluster.hold(({ to }) => isLost && to === missing);
  await cluster.cut(missing);
  await moveClocks(hourMicros);
  await cluster.put(others[0]?.id ?? '', key, 'first', more);
  await moveClocks(-hourMicros);
  await cluster.heal();
  isLost = false;
  // One end of an idle connection can give up on it just after the cut, which the other end learns only from its next call.
  await cluster.advance(5_000);
  for (const { id } of cluster.nodes)
    await cluster.eventually(() => cluster.get(id, 'latest:unused', at('all')));
  expect(cluster.holders(key)).not.toContain(missing);
}

/** Returns the number of reads and merges that a node sends to its peers during `work`. */
async function callsDuring(cluster: SimulatedCluster, node: string, work: () => Promise<unknown>) {
  const before = cluster.traffic.calls.length;
  await work();
  const calls = cluster.traffic.calls.slice(before);
  return calls.filter(({ from, call }) => from === node && ['read', 'merge'].includes(call.$case)).length;
}

test('a restart does not put timestamps ahead of the wall clock', async () => {
  const cluster = await start();
  const n1 = cluster.node('n1');
  n1.kill();
  await cluster.start('n1');
  await cluster.put('n1', key, 'v');
  const { seconds = 0, nanos = 0 } =
    (await n1.keyValue.get({ key: keyOf(key) })).versions[0]?.writtenAt ?? {};
  expect(seconds * 1e6 + nanos / 1e3).toBeLessThanOrEqual(n1.process.clock.wallMicros() + 1_000);
});

test('an ordinary put takes one round trip, also after a restart', async () => {
  const cluster = await start();
  await cluster.put('n2', key, 'old');
  await cluster.restart('n1');
  for (const via of cluster.ids)
    expect(await callsDuring(cluster, via, () => cluster.put(via, key, via))).toBe(2);
});

test('a put does not read first while the hybrid clock is ahead', async () => {
  const cluster = await start();
  const { clock } = cluster.node('n1').server.parts;
  clock.observe(clock.now + 5_000_000);
  expect(await callsDuring(cluster, 'n1', () => cluster.put('n1', key, 'v'))).toBe(2);
});

test.for([
  ['n1', hourMicros],
  ['n1', 300_000],
  ['n3', -hourMicros],
] as const)('the later put wins if the clock of %s moves by %i µs', async ([node, byMicros]) => {
  const cluster = await start();
  cluster.node(node).process.clock.jump(byMicros);
  cluster.hold(merges('n1', 'n3'));
  await cluster.advance(10);
  await cluster.put('n1', key, 'first');
  await cluster.put('n3', key, 'second');
  expect(await cluster.get('n2', key)).toEqual(['second']);
});

describe('after a put with a timestamp in the future, which n3 has missed', () => {
  test('a put through n3 wins, and its retry changes nothing', async () => {
    const cluster = await start();
    await putInFuture(cluster);
    const { dot, report } = await cluster.put('n3', key, 'second', withId());
    expect(report?.replayed).toBe(false);
    const { versions } = await cluster.node('n2').keyValue.get({ key: keyOf(key) });
    expect(versions).toMatchObject([{ dot, body: { value: { data: Buffer.from('second') } } }]);
    await cluster.put('n1', key, 'third');
    for (const via of cluster.ids)
      expect((await cluster.put(via, key, 'second', withId(true))).report?.replayed).toBe(true);
    expect(await cluster.get('n2', key)).toEqual(['third']);
  });

  test('a put with a start deadline wins', async () => {
    const cluster = await start();
    await putInFuture(cluster);
    const startByMicros = cluster.node('n3').process.clock.wallMicros() + 400_000;
    await cluster.put('n3', key, 'second', { options: { startByMicros } });
    expect(await cluster.get('n2', key)).toEqual(['second']);
  });

  test('a put is not stamped again once a resend has named its start deadline', async () => {
    const cluster = await start();
    await putInFuture(cluster);
    const startByMicros = cluster.node('n3').process.clock.wallMicros() + 400_000;
    const reads = cluster.hold(({ from, call }) => from === 'n3' && call.$case === 'read');
    const abandoned = cluster.put('n3', key, 'abandoned', { options: { startByMicros } });
    const failed = expect(abandoned).rejects.toMatchObject(unknownOutcome);
    await cluster.advance(500);
    await cluster.put('n1', 'latest:other', 'resent', { options: { startAfterMicros: startByMicros } });
    reads.release();
    await failed;
    expect(await cluster.get('n2', key)).toEqual(['first']);
  });

  test('a delete with an older context wins', async () => {
    const cluster = await start();
    const absent = await cluster.node('n3').keyValue.get({ key: keyOf(key) });
    await putInFuture(cluster);
    await cluster.delete('n3', key, seen(absent));
    expect(await cluster.get('n2', key)).toEqual([]);
  });

  test.for(['kill', 'hold'] as const)('a put wins although n1 does not respond (%s)', async (fault) => {
    const cluster = await start();
    await putInFuture(cluster);
    if (fault === 'kill') await cluster.kill('n1');
    else cluster.hold(({ to }) => to === 'n1');
    const startMs = cluster.nowMs;
    await cluster.put('n3', key, 'second');
    expect(cluster.nowMs - startMs).toBeLessThan(500);
    expect(await cluster.get('n2', key)).toEqual(['second']);
  });

  test('overlapping puts all end, and one of them wins', async () => {
    const cluster = await start();
    await putInFuture(cluster);
    await Promise.all(names(12).map((value, index) => cluster.put(`n${3 - (index % 3)}`, key, value)));
    expect(names(12)).toContain((await cluster.get('n2', key))[0]);
  });

  test('a put that cannot be stamped again has an unknown outcome, and its retry is stamped again', async () => {
    const cluster = await start();
    await putInFuture(cluster);
    const reads = cluster.hold(({ call }) => call.$case === 'read');
    await expect(cluster.put('n3', key, 'second', withId())).rejects.toMatchObject(unknownOutcome);
    reads.release();
    await cluster.put('n2', key, 'second', withId(true));
    expect(await cluster.get('n2', key)).toEqual(['second']);

    await cluster.put('n1', key, 'third');
    expect((await cluster.put('n3', key, 'second', withId(true))).report?.replayed).toBe(true);
    expect(await cluster.get('n2', key)).toEqual(['third']);
  });

  test.for(['n1', 'n3'])(
    'a retry through %s stamps an outranked delete with a context again',
    async (via) => {
      const cluster = await start();
      const old = seen(await cluster.node('n3').keyValue.get({ key: keyOf(key) }));
      await putInFuture(cluster);
      const reads = cluster.hold(({ call }) => call.$case === 'read');
      await expect(cluster.delete('n3', key, { ...old, ...withId() })).rejects.toMatchObject(unknownOutcome);
      reads.release();
      await cluster.delete(via, key, { ...old, ...withId(true) });
      expect(await cluster.get('n2', key)).toEqual([]);
    },
  );

  test('a put wins although the replica that responds first has lost its disk', async () => {
    const cluster = await start();
    await putInFuture(cluster);
    await cluster.wipe('n1');
    const copies = cluster.hold(({ from, to }) => from === 'n2' || to === 'n2');
    cluster.node('n1').start();
    await cluster.advance(3_000);
    const put = cluster.put('n3', key, 'second');
    await cluster.advance(200);
    copies.release();
    await put;
    expect(await cluster.get('n2', key)).toEqual(['second']);
  });

  test('timestamps decide about a put at ONE', async () => {
    const cluster = await start();
    await putInFuture(cluster);
    await cluster.put('n3', key, 'second', at('one'));
    expect(await cluster.get('n2', key)).toEqual(['first']);
  });

  test.for(['local-quorum', 'quorum', 'each-quorum'] as const)(
    'a put at %s wins in regions',
    async (level) => {
      const cluster = await start({ eu: 3, us: 3 });
      await putInFuture(cluster, 'eu3', at(level));
      await cluster.put('eu3', key, 'second', at(level));
      expect(await cluster.get('eu2', key, at(level))).toEqual(['second']);
    },
  );

  test('a put wins if only other regions have the earlier one', async () => {
    const cluster = await start({ eu: 1, us: 1, ap: 1 });
    await putInFuture(cluster, 'ap1', at('quorum'));
    await cluster.put('ap1', key, 'second', at('quorum'));
    expect(await cluster.get('eu1', key, at('quorum'))).toEqual(['second']);
  });
});

test('a put that a majority has accepted does not come back after an overlapping put', async () => {
  const cluster = await start();
  // n2 keeps the overlapping put and responds first. n3 gets the two puts in the order of their timestamps.
  const [toN2, toN3] = [cluster.hold(merges('n1', 'n2')), cluster.hold(merges('n1', 'n3'))];
  const fromN2 = cluster.hold(({ from, call }) => from === 'n2' && call.$case === 'merge');
  const earlier = cluster.put('n1', key, 'earlier');
  await cluster.advance(5);
  const later = cluster.put('n2', key, 'later');
  await cluster.advance(5);
  toN2.release();
  await cluster.advance(10);
  toN3.release();
  await earlier;
  fromN2.release();
  await later;
  expect(await cluster.get('n3', key)).toEqual(['later']);
});

test.for([
  ['one region', undefined, ['n1', 'n2', 'n3']],
  ['three regions', { eu: 1, us: 1, ap: 1 }, ['eu1', 'us1', 'ap1']],
] as const)('in %s, a resent put that lost a race changes nothing', async ([, regions, ids]) => {
  const cluster = await start(regions);
  const unmarked = { options: { ...at('quorum').options, requestId: Buffer.alloc(16, 1) } };
  // The put reads a quorum first, and both other replicas get the overlapping put before it.
  const copies = cluster.hold(
    ({ from, call }) => from === ids[0] && (isWrite(call) || call.$case === 'relay'),
  );
  const loser = cluster.put(ids[0], key, 'loser', unmarked);
  await cluster.advance(60);
  await cluster.put(ids[1], key, 'winner', at('quorum'));
  await cluster.advance(30);
  copies.release();
  await loser;
  for (const via of ids) {
    expect(await cluster.get(via, key, at('quorum'))).toEqual(['winner']);
    expect((await cluster.put(via, key, 'loser', unmarked)).report?.replayed).toBe(true);
  }
  expect(await cluster.get(ids[2], key, at('quorum'))).toEqual(['winner']);
});

test('a slow put does not come back after a client has read and deleted it', async () => {
  const cluster = await start();
  const slow = cluster.hold(({ from, call }) => from === 'n1' && isWrite(call));
  const put = cluster.put('n1', key, 'v');
  await cluster.advance(10);
  const read = await cluster.node('n1').keyValue.get({ key: keyOf(key) });
  expect(valuesOf(read)).toEqual(['v']);
  await cluster.delete('n2', key, seen(read));
  await cluster.advance(10);
  slow.release();
  expect((await put).report?.replayed).toBe(false);
  expect(await cluster.get('n3', key)).toEqual([]);
});

describe('a put whose copies are delayed', () => {
  test('does not replace the put that followed its retry', async () => {
    const cluster = await start();
    const slow = cluster.hold(({ from, to }) => from === 'n1' || to === 'n1');
    const first = cluster.put('n1', key, 'old', withId());
    await cluster.advance(10);
    await cluster.put('n2', key, 'old', withId(true));
    await cluster.put('n2', key, 'new');
    slow.release();
    await first;
    expect(await cluster.get('n3', key)).toEqual(['new']);
  });

  test('does not replace the put that followed a retry which only its coordinator and a silent replica have seen', async () => {
    const cluster = await start();
    const toSecond = cluster.hold(({ from, to, call }) => from === 'n1' && to === 'n2' && isWrite(call));
    const toThird = cluster.hold(({ from, to, call }) => from === 'n1' && to === 'n3' && isWrite(call));
    // The retry reads only from n3, so it creates its own version, and stores it only on n1.
    const retried = cluster.hold(
      ({ from, to, call }) => from === 'n2' && to === (isWrite(call) ? 'n3' : 'n1'),
    );
    const first = cluster.put('n1', key, 'old', withId());
    await cluster.advance(10);
    await cluster.put('n2', key, 'old', withId(true));
    const newer = cluster.hold(({ from, to, call }) => from === 'n3' && to === 'n1' && isWrite(call));
    await cluster.put('n3', key, 'new');
    toThird.release();
    await first;
    for (const held of [toSecond, retried, newer]) held.release();
    expect(await cluster.get('n3', key)).toEqual(['new']);
  });

  test('does not replace the put that followed its cancellation', async () => {
    const cluster = await start();
    const slow = cluster.hold(({ from, call }) => from === 'n1' && isWrite(call));
    const caller = new AbortController();
    const request = { key: keyOf(key), value: { data: Buffer.from('old') } };
    const first = cluster.node('n1').keyValue.put(request, { signal: caller.signal });
    const canceled = expect(first).rejects.toThrow('CANCELLED');
    await cluster.advance(10);
    caller.abort();
    await canceled;
    await cluster.put('n2', key, 'new');
    slow.release();
    await cluster.advance(100);
    expect(await cluster.get('n3', key)).toEqual(['new']);
  });
});
