import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { type NodeId, nodeId } from '../core/identity.ts';
import { silentLogger } from '../observe/log.ts';
import { Joining } from './joining.ts';

const [n2, n3, n4] = ['n2', 'n3', 'n4'].map(nodeId) as [NodeId, NodeId, NodeId];

function joining(...approvers: NodeId[]): { readonly env: FakeEnv; readonly joining: Joining } {
  const env = new FakeEnv();
  const log = silentLogger();
  return { env, joining: new Joining({ env, log, approvers: new Set(approvers), assessment: 'judge' }) };
}

test('a node joins when its peers have responded or the timeout expires', () => {
  const { joining: responded } = joining();
  responded.begin([n2, n3], 1_000);
  responded.answered(n2);
  expect(responded.hasJoined).toBe(false);
  responded.answered(n3);
  expect(responded.hasJoined).toBe(true);
  const { env, joining: unanswered } = joining();
  unanswered.begin([n2], 1_000);
  env.advance(999);
  expect(unanswered.hasJoined).toBe(false);
  env.advance(1);
  expect(unanswered.hasJoined).toBe(true);
});

test('stops waiting for a peer that leaves the cluster', () => {
  const { joining: node } = joining();
  node.begin([n2, n3], 1_000);
  node.answered(n2);
  node.left(n3, [n4]);
  expect(node.hasJoined).toBe(true);
});

test('when a required approver leaves the cluster, the other members must approve the store instead', () => {
  const { env, joining: node } = joining(n2);
  node.begin([n2, n3], 1_000);
  env.advance(60_000);
  expect(node.hasJoined).toBe(false);
  node.left(n2, [n3, n4]);
  node.answered(n3);
  expect(node.hasJoined).toBe(false);
  node.answered(n4);
  expect(node.hasJoined).toBe(true);
});
