import { expect, test } from 'vitest';
import { type LivenessWorld, livenessWorld, sample } from '../../../test/support/services/liveness-world.ts';
import { joinWaitMs } from '../joining.ts';

/** A node's region is the first letter of its ID, so this node, n1, is in the region `n`. */
const regionOf = (node: string): string => node.charAt(0);
const nodesOf = (region: string, count: number): string[] =>
  Array.from({ length: count }, (_, index) => `${region}${index + 1}`);
const local = ['n2', 'n3'];
const remote = ['a1', ...nodesOf('u', 3)];

function smallCluster(): LivenessWorld {
  const world = livenessWorld([...remote, ...local], {}, regionOf);
  world.pass(5_000, [...remote, ...local]);
  return world;
}

function disconnect({ liveness }: LivenessWorld, node: string): void {
  liveness.channelBroken(node, 'data', 'reset');
  liveness.channelBroken(node, 'control', 'reset');
}

test('a local peer is probed through local peers, and a remote one through the two regions involved', () => {
  const world = smallCluster();
  disconnect(world, 'n2');
  disconnect(world, 'a1');
  expect(world.probes).toEqual(['n2 through n3', 'a1 through n3']);
});

test('a cut does not lower local health', () => {
  const { liveness, pass } = smallCluster();
  for (let step = 0; step < 20; step++) {
    pass(500, local);
    expect(liveness.healthScore).toBe(0);
  }
  expect(remote.map((node) => liveness.state(node))).toEqual(remote.map(() => 'failed'));
});

test.each([
  { by: 'u1', score: 0 },
  { by: 'n2', score: 1 },
])('a suspicion by $by is refuted, and leaves a local health score of $score', ({ by, score }) => {
  const { liveness, board } = smallCluster();
  board.heard.push({ node: 'n1', by, state: 'failed', incarnation: 0 });
  board.news('n1');
  expect(board.announced).toBe(1);
  expect(liveness.healthScore).toBe(score);
});

test.each([
  { roundTripMs: 200, addedMs: 200 },
  { roundTripMs: 900, addedMs: 300 },
])('a round trip of $roundTripMs ms adds $addedMs ms to the probe timeout', ({ roundTripMs, addedMs }) => {
  const world = livenessWorld(['n2', 'u1', 'u2'], {}, regionOf);
  const { env, liveness } = world;
  liveness.heartbeatResponded('u1', { ...sample, roundTripMs });
  liveness.heartbeatResponded('u2', { ...sample, roundTripMs: 2_000 });
  disconnect(world, 'u1');
  env.advance(400 + addedMs);
  expect(liveness.state('u1')).toBe('suspect');
  env.advance(100);
  expect(liveness.state('u1')).toBe('failed');
  expect(liveness.regions.roundTripMs('n2')).toBe(0);
});

test.each([
  { about: 'n', by: 'u', state: 'up' },
  { about: 'n', by: 'n', state: 'failed' },
  { about: 'u', by: 'n', state: 'failed' },
  { about: 'u', by: 'u', state: 'failed' },
  { about: 'u', by: 'a', state: 'up' },
])('verdicts from region $by leave an unmonitored node of region $about $state', ({ about, by, state }) => {
  const peers = [...nodesOf('n', 80).slice(1), ...nodesOf('u', 80), ...nodesOf('a', 2)];
  const { liveness, board } = livenessWorld(peers, {}, regionOf);
  const node = peers.find((each) => regionOf(each) === about && !liveness.watched.has(each)) as string;
  for (const author of peers.filter((each) => regionOf(each) === by && each !== node).slice(0, 2))
    board.heard.push({ node, by: author, state: 'failed', incarnation: 0 });
  board.news(node);
  expect(liveness.state(node)).toBe(state);
});

test('verdicts about a region that is cut off do not displace those about local peers', () => {
  const { board, pass } = livenessWorld([...nodesOf('a', 100), ...local], {}, regionOf);
  pass(15_000, ['n3']);
  expect(board.published).toHaveLength(64);
  expect(board.published[0]).toMatchObject({ node: 'n2', state: 'failed' });
});

test('a starting node waits longer only if it has remote peers', () => {
  expect(joinWaitMs(livenessWorld(local, {}, regionOf).liveness, 500)).toBe(1_000);
  expect(joinWaitMs(smallCluster().liveness, 500)).toBe(2_200);
});
