import { expect, test } from 'vitest';
import { livenessWorld, sample } from '../../../test/support/services/liveness-world.ts';

test('publishes and withdraws verdicts', () => {
  const { env, liveness, board, pass } = livenessWorld(['n2', 'n3']);
  env.advance(500);
  // Peers that haven't responded yet because this node just started get no verdict.
  expect(board.published).toEqual([]);
  pass(5_000, ['n2', 'n3']);
  board.incarnations.set('n2', 7);
  liveness.channelBroken('n2', 'data', 'reset');
  liveness.channelBroken('n2', 'control', 'reset');
  expect(board.published).toEqual([{ node: 'n2', state: 'suspect', incarnation: 7 }]);
  env.advance(700);
  expect(board.published).toEqual([{ node: 'n2', state: 'failed', incarnation: 7 }]);
  liveness.heartbeatResponded('n2', sample);
  expect(board.published).toEqual([]);
});

test('a suspected node refutes the verdict with a higher incarnation, and lengthens its own timeouts', () => {
  const { liveness, board } = livenessWorld(['n2', 'n3']);
  board.heard.push({ node: 'n1', by: 'n2', state: 'suspect', incarnation: 0 });
  board.news('n1');
  expect(board.announced).toBe(1);
  expect(liveness.incarnation).toBe(1);
  expect(liveness.healthScore).toBe(1);
  // The verdict refers to an older incarnation by this point.
  board.news('n1');
  expect(board.announced).toBe(1);
  // This verdict has outlived a restart of this node.
  board.heard.push({ node: 'n1', by: 'n3', state: 'failed', incarnation: 9 });
  board.news('n1');
  expect(board.announced).toBe(10);
});

test('a refutation has the same effect as a successful indirect probe', () => {
  const { env, liveness, board, pass } = livenessWorld(['n2']);
  pass(5_000, ['n2']);
  liveness.channelBroken('n2', 'data', 'reset');
  liveness.channelBroken('n2', 'control', 'reset');
  board.incarnations.set('n2', 1);
  board.news('n2');
  env.advance(400);
  expect(liveness.viewOf('n2')?.reason).toMatch(/but gossip shows that another node reaches it$/);
  env.advance(10_000);
  expect(liveness.state('n2')).toBe('failed');
});

test('in a large cluster, a node monitors a subset and needs two verdicts to fail any other peer', () => {
  const members = Array.from({ length: 100 }, (_, i) => `n${i + 1}`);
  const { env, liveness, board, changes } = livenessWorld(members.slice(1));
  expect(liveness.watched.size).toBe(32);
  const stranger = members.find((node) => node !== 'n1' && !liveness.watched.has(node)) as string;
  expect(liveness.viewOf(stranger)).toMatchObject({ state: 'up', phi: 0, lastHeartbeatAgoMs: undefined });
  const [a, b] = members.filter((node) => node !== 'n1' && node !== stranger) as [string, string];
  board.heard.push({ node: stranger, by: a, state: 'failed', incarnation: 0 });
  board.news(stranger);
  expect(liveness.state(stranger)).toBe('suspect');
  board.heard.push({ node: stranger, by: b, state: 'failed', incarnation: 0 });
  board.news(stranger);
  expect(liveness.state(stranger)).toBe('failed');
  expect(changes.at(-1)?.reason).toBe(`${a}, ${b} reported it as failed`);
  // This node doesn't republish the verdicts of other nodes.
  expect(board.published.some(({ node }) => node === stranger)).toBe(false);
  // The peer refutes the verdicts, which invalidates them.
  board.incarnations.set(stranger, 1);
  board.news(stranger);
  expect(liveness.state(stranger)).toBe('up');
  // A heartbeat from an unmonitored peer is ignored.
  liveness.heartbeatResponded(stranger, sample);
  expect(liveness.viewOf(stranger)?.lastHeartbeatAgoMs).toBeUndefined();
  env.advance(1_000);
});
