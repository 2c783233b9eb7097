import { expect, test } from 'vitest';
import { CoordinatedCluster } from '../../test/support/clusters/coordinated-cluster.ts';
import { nodeId } from '../core/identity.ts';

test('ANY stores hints when all replicas are down or turn out to be unreachable', async () => {
  const cluster = new CoordinatedCluster('bcd');
  expect(await cluster.end(cluster.write('any'))).toMatchObject({
    versionsHeld: 0,
    report: { hinted: 2, acked: 0 },
  });
  for (const node of ['b', 'c', 'd']) cluster.down.add(nodeId(node));
  expect(await cluster.end(cluster.write('any'))).toMatchObject({ report: { hinted: 2 } });
  expect(cluster.hintsWritten).toBe(2);
  expect(await cluster.end(cluster.write('one'))).toMatchObject({ kind: 'not-enough-replicas' });
  cluster.hinted = async () => ({ kind: 'full' });
  expect(await cluster.end(cluster.write('any'))).toMatchObject({ kind: 'overloaded' });
  cluster.hinted = () => new Promise(() => undefined);
  expect(await cluster.end(cluster.write('any'))).toEqual({ kind: 'expired', outcome: 'not-applied' });
  expect(cluster.env.timersPending).toBe(0);
});

test('sloppy: each unavailable replica gets a different fallback node', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'de' });
  for (const name of ['b', 'c']) {
    cluster.down.add(nodeId(name));
    cluster.of(name).merging = 'not-sent';
  }
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ kind: 'not-enough-replicas', alive: 1 });
  expect(await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }))).toMatchObject({
    report: { acked: 1, hinted: 1 },
  });
  expect([cluster.of('d').keptFor, cluster.of('e').keptFor]).toEqual([['b'], []]);
  // This node stores the hints that no fallback node stores.
  expect(cluster.missed.map(({ node }) => node)).toEqual(['c']);
  expect(await cluster.end(cluster.write('all', { handoff: 'sloppy' }))).toMatchObject({
    report: { acked: 1, hinted: 2 },
  });
  expect([cluster.of('d').keptFor, cluster.of('e').keptFor]).toEqual([['b', 'b'], ['c']]);
  expect(cluster.missed.length).toBe(1);
});

test('sloppy: uses no fallback node while enough replicas are up, and fails early if too few nodes are up', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'de' });
  cluster.down.add(nodeId('c'));
  cluster.of('c').merging = 'not-sent';
  expect(await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }))).toMatchObject({
    report: { acked: 2, hinted: 0 },
  });
  expect([...cluster.of('d').calls, ...cluster.of('e').calls]).toEqual([]);
  for (const name of ['b', 'd', 'e']) cluster.down.add(nodeId(name));
  const sent = cluster.of('b').calls.length;
  expect(await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }))).toEqual({
    kind: 'not-enough-replicas',
    required: 2,
    alive: 1,
  });
  expect(cluster.of('b').calls.length).toBe(sent);
});

test('sloppy: tries the next fallback node when one is full, and reports an unknown outcome when none is left', async () => {
  const cluster = new CoordinatedCluster('abc', { fallbacks: 'de' });
  for (const name of ['b', 'c']) cluster.of(name).merging = 'lost';
  cluster.of('d').keeping = { kind: 'full' };
  expect(await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }))).toMatchObject({
    report: { acked: 1, hinted: 1 },
  });
  cluster.of('e').keeping = { kind: 'failed', reason: 'lost' };
  expect(await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }))).toMatchObject({
    kind: 'replica-failure',
    outcome: 'unknown',
    required: 2,
    answered: 1,
    failures: [{ node: 'b' }, { node: 'c' }, { node: 'd', reason: 'overloaded' }, { node: 'e' }],
  });
  // This node stores a hint for each replica that has no fallback node.
  expect(cluster.missed.map(({ node }) => node).sort()).toEqual(['b', 'b', 'c', 'c']);
});

test('sloppy: with no replica up, this node creates the version and enough fallback nodes store it', async () => {
  const cluster = new CoordinatedCluster('bcd', { fallbacks: 'ef' });
  for (const name of 'bcd') cluster.down.add(nodeId(name));
  expect(await cluster.end(cluster.write('quorum'))).toMatchObject({ kind: 'not-enough-replicas', alive: 0 });
  expect(await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }))).toMatchObject({
    report: { acked: 0, hinted: 2 },
  });
  expect([cluster.of('e').keptFor, cluster.of('f').keptFor]).toEqual([['b'], []]);
  cluster.of('e').keeping = { kind: 'failed', reason: 'not-sent' };
  await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }));
  expect(cluster.of('f').keptFor).toEqual(['c']);
  cluster.of('f').keeping = 'silent';
  expect(await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }))).toMatchObject({
    kind: 'quorum-timeout',
    outcome: 'unknown',
    answered: 1,
  });
  cluster.down.add(nodeId('f')).add(nodeId('e'));
  expect(await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }))).toMatchObject({
    kind: 'not-enough-replicas',
    alive: 1,
  });
  expect(await cluster.end(cluster.write('one', { handoff: 'sloppy' }))).toMatchObject({
    report: { hinted: 2 },
  });
  expect(cluster.env.timersPending).toBe(0);
});

test('sloppy: a reachable replica coordinates, and this node counts as a fallback node', async () => {
  const cluster = new CoordinatedCluster('bcd', { fallbacks: '' });
  for (const name of 'cd') cluster.down.add(nodeId(name));
  cluster.of('b').forwarding = { kind: 'result', bytes: Uint8Array.of(1) };
  expect(await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }))).toEqual({
    kind: 'forwarded',
    result: Uint8Array.of(1),
  });
  // This node stores hints if the replica turns out to be unreachable.
  cluster.of('b').forwarding = { kind: 'failed', reason: 'not-sent' };
  expect(await cluster.end(cluster.write('one', { handoff: 'sloppy' }))).toMatchObject({
    report: { hinted: 2 },
  });
  expect(await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }))).toMatchObject({
    kind: 'not-enough-replicas',
  });
});

test('a hints-only write does not start after its deadline', async () => {
  const cluster = new CoordinatedCluster('bcd', { fallbacks: 'a' });
  const begun: boolean[] = [];
  cluster.hinted = async (_key, _targets, _intent, mayBegin) => {
    begun.push(mayBegin());
    return { kind: 'abandoned' };
  };
  // The process pauses while the send to the last replica fails.
  const last = cluster.of('d');
  const forward = last.forward.bind(last);
  last.forward = (...call) => {
    cluster.env.advance(5_000);
    forward(...call);
  };
  expect(await cluster.end(cluster.write('any'))).toEqual({ kind: 'expired', outcome: 'not-applied' });
  expect(begun).toEqual([false]);
});

/** Each word of `machines` lists the shards of one machine. The replicas in `down` are unreachable. */
function withShards(replicas: string, fallbacks: string, machines: string, down: string): CoordinatedCluster {
  const cluster = new CoordinatedCluster(replicas, { fallbacks });
  const shards = machines.split(' ').flatMap((machine) => [...machine].map((id) => [id, machine] as const));
  cluster.layout.machines = new Map(shards);
  for (const name of down) {
    cluster.down.add(nodeId(name));
    cluster.of(name).merging = 'not-sent';
  }
  return cluster;
}

test.each([
  ['the coordinating replica', 'abc', 'ad', 'bc'],
  ['another replica', 'abc', 'bd', 'c'],
  ['an earlier fallback node', 'abc', 'de', 'bc'],
  ['a coordinator that is not a replica', 'bcg', 'ad', 'bcg'],
])('sloppy: a fallback node never shares a machine with %s', async (_, replicas, machine, down) => {
  const cluster = withShards(replicas, 'def', machine, down);
  expect(await cluster.end(cluster.write('all', { handoff: 'sloppy' }))).toMatchObject({ kind: 'written' });
  expect(cluster.of(machine.slice(1)).keptFor).toEqual([]);
});

test("sloppy: with no replica up, a fallback node's hint isn't for the coordinator's machine", async () => {
  const cluster = withShards('bcd', 'e', 'ab', 'bcd');
  await cluster.end(cluster.write('quorum', { handoff: 'sloppy' }));
  expect(cluster.of('e').keptFor).toEqual(['c']);
});

test('ANY stores hints on a shard whose machine has a replica', async () => {
  const cluster = withShards('bcd', '', 'ab', 'bcd');
  expect(await cluster.end(cluster.write('any'))).toMatchObject({ report: { hinted: 2 } });
});
