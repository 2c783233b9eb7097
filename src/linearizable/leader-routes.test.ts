import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { type NodeId, nodeId, partitionId } from '../core/identity.ts';
import { type LeaderRoute, LeaderRoutes } from './leader-routes.ts';

const [self, ...others] = ['n1', 'n2', 'n3'].map((id) => nodeId(id)) as [NodeId, NodeId, NodeId];
const [n2, n3] = others as [NodeId, NodeId];
const place = { replication: 3, partition: partitionId(1) };

test('a node that cannot lead a partition asks others for a while, and itself for other partitions', () => {
  const env = new FakeEnv();
  const replicasOf = (): readonly NodeId[] => [self, ...others];
  const routes = new LeaderRoutes({ env, self, replicasOf, isUp: () => true });
  expect(routes.to(place)?.node).toBe(self);
  routes.named(place, self, { node: undefined, round: 7 });
  for (let i = 0; i < 20; i++) {
    const route = routes.to(place);
    expect(others).toContain(route?.node);
    expect(route?.replaces).toBe(7);
  }
  expect(routes.to({ ...place, partition: partitionId(2) })?.node).toBe(self);
  env.advance(1_000);
  expect(routes.to(place)?.node).toBe(self);
});

test('a node without others asks itself', () => {
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf: () => [self], isUp: () => true });
  routes.named(place, self, { node: undefined, round: 7 });
  expect(routes.to(place)?.node).toBe(self);
});

test('a leader that owns the partition no more is replaced, although its successor still names it', () => {
  const replicasOf = (): readonly NodeId[] => [self, n2];
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf, isUp: () => true });
  routes.named(place, self, { node: n3, round: 7 });
  expect(routes.to(place)).toEqual({ node: n3, replaces: 0, relay: false });
  // With the partition it has dropped what it knew of the round.
  routes.named(place, n3, { node: undefined, round: 0 });
  expect(routes.to(place)).toEqual({ node: self, replaces: 7, relay: false });
});

test('a node that cannot lead one partition is still asked for the others that it leads', () => {
  const replicasOf = (): readonly NodeId[] => [self, ...others];
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf, isUp: () => true });
  routes.named(place, self, { node: n2, round: 7 });
  routes.named({ ...place, partition: partitionId(2) }, n2, { node: undefined, round: 3 });
  expect(routes.to(place)).toEqual({ node: n2, replaces: 0, relay: false });
});

test('a node that could not lead is asked again once it has won a later round, and is not replaced', () => {
  const replicasOf = (): readonly NodeId[] => others;
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf, isUp: () => true });
  // Both have tried to take the same round.
  for (const node of others) routes.named(place, node, { node: undefined, round: 7 });
  routes.named(place, n3, { node: n2, round: 8 });
  expect(routes.to(place)).toEqual({ node: n2, replaces: 0, relay: false });
});

test('a relay that fails late says nothing about the leader of a later round', () => {
  const replicasOf = (): readonly NodeId[] => [self, ...others];
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf, isUp: () => true });
  routes.failed(place, { node: n2, replaces: 0, relay: false });
  routes.named(place, n3, { node: n2, round: 7 });
  const relayed = routes.to(place) as LeaderRoute;
  expect(relayed).toMatchObject({ node: n3, relay: true });
  routes.named(place, self, { node: n3, round: 8 });
  routes.failed(place, relayed);
  expect(routes.to(place)).toEqual({ node: n3, replaces: 0, relay: false });
});

test('a node that could not lead is asked again once it has carried out an operation', () => {
  const replicasOf = (): readonly NodeId[] => others;
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf, isUp: () => true });
  for (const node of others) routes.named(place, node, { node: undefined, round: 7 });
  routes.led(place, n3);
  expect(routes.to(place)).toEqual({ node: n3, replaces: 0, relay: false });
});

test('a leader that has resigned stays avoided while others name it for the same round', () => {
  const replicasOf = (): readonly NodeId[] => others;
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf, isUp: () => true });
  routes.named(place, n3, { node: n2, round: 7 });
  routes.named(place, n2, { node: undefined, round: 0 });
  routes.named(place, n3, { node: n2, round: 7 });
  expect(routes.to(place)?.node).toBe(n3);
});
