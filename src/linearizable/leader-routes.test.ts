import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { type NodeId, nodeId, partitionId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { type LeaderRoute, LeaderRoutes } from './leader-routes.ts';

const [self, ...others] = ['n1', 'n2', 'n3'].map((id) => nodeId(id)) as [NodeId, NodeId, NodeId];
const [n2, n3] = others as [NodeId, NodeId];
const place = { ownerClass: stableOwnerClass(3), partition: partitionId(1) };

test('a node that cannot lead a partition temporarily routes only that partition elsewhere', () => {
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

test('a node without peers routes to itself', () => {
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf: () => [self], isUp: () => true });
  routes.named(place, self, { node: undefined, round: 7 });
  expect(routes.to(place)?.node).toBe(self);
});

test('replaces a leader that is no longer a replica, even if its successor still reports it', () => {
  const replicasOf = (): readonly NodeId[] => [self, n2];
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf, isUp: () => true });
  routes.named(place, self, { node: n3, round: 7 });
  expect(routes.to(place)).toEqual({ node: n3, replaces: 0, relay: false });
  // The node forgot the ballot when it dropped the partition.
  routes.named(place, n3, { node: undefined, round: 0 });
  expect(routes.to(place)).toEqual({ node: self, replaces: 7, relay: false });
});

test('a node that cannot lead one partition still gets requests for the others that it leads', () => {
  const replicasOf = (): readonly NodeId[] => [self, ...others];
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf, isUp: () => true });
  routes.named(place, self, { node: n2, round: 7 });
  routes.named({ ...place, partition: partitionId(2) }, n2, { node: undefined, round: 3 });
  expect(routes.to(place)).toEqual({ node: n2, replaces: 0, relay: false });
});

test('routes to a node that could not lead once it has won a higher ballot, without replacing it', () => {
  const replicasOf = (): readonly NodeId[] => others;
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf, isUp: () => true });
  // Both nodes competed for the same ballot.
  for (const node of others) routes.named(place, node, { node: undefined, round: 7 });
  routes.named(place, n3, { node: n2, round: 8 });
  expect(routes.to(place)).toEqual({ node: n2, replaces: 0, relay: false });
});

test('a late relay failure does not affect the leader of a higher ballot', () => {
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

test('routes to a node that could not lead once it has executed an operation', () => {
  const replicasOf = (): readonly NodeId[] => others;
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf, isUp: () => true });
  for (const node of others) routes.named(place, node, { node: undefined, round: 7 });
  routes.led(place, n3);
  expect(routes.to(place)).toEqual({ node: n3, replaces: 0, relay: false });
});

test('keeps avoiding a leader that stepped down while peers report it for the same ballot', () => {
  const replicasOf = (): readonly NodeId[] => others;
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf, isUp: () => true });
  routes.named(place, n3, { node: n2, round: 7 });
  routes.named(place, n2, { node: undefined, round: 0 });
  routes.named(place, n3, { node: n2, round: 7 });
  expect(routes.to(place)?.node).toBe(n3);
});

test('asks for an election if two replicas name each other as the leader of one ballot', () => {
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf: () => others, isUp: () => true });
  routes.named(place, n2, { node: n3, round: 7 });
  // Concurrent requests get the same redirect.
  for (let request = 0; request < 2; request++) {
    routes.named(place, n3, { node: n2, round: 7 });
    expect(routes.to(place)).toEqual({ node: n2, replaces: 7, relay: false });
  }
  routes.led(place, n2);
  expect(routes.to(place)).toEqual({ node: n2, replaces: 0, relay: false });
});

test('a late redirect to the loser of an election does not replace the winner', () => {
  const routes = new LeaderRoutes({ env: new FakeEnv(), self, replicasOf: () => others, isUp: () => true });
  routes.named(place, self, { node: n2, round: 7 });
  routes.named(place, n2, { node: n3, round: 7 });
  routes.named(place, self, { node: n2, round: 7 });
  expect(routes.to(place)).toEqual({ node: n2, replaces: 0, relay: false });
});
