import { expect, test } from 'vitest';
import { type ConsistencyLevel, requirementOf } from '../../core/consistency-level.ts';
import { type NodeId, nodeId } from '../../core/identity.ts';
import { planRoutes, relayHedgeMs } from './relay-core.ts';
import { RelayWindow } from './relay-window.ts';

const nodesOf = (text: string): NodeId[] => text.split(' ').filter(Boolean).map(nodeId);
const regionOf = (node: NodeId): string => node.slice(0, 1);
const six = 'e1 e2 e3 u1 u2 u3';

// Replica sets are separated by a slash. The coordinator is in region `e`. A route is its relay and the acknowledgments wanted.
test.each<{
  sets: string;
  level: ConsistencyLevel;
  routes: string;
  down?: string;
  learners?: string;
  partition?: number;
}>([
  { sets: 'e1 e2 e3', level: 'all', routes: '' },
  { sets: six, level: 'local-quorum', routes: 'u1:0' },
  { sets: six, level: 'local-quorum', partition: 5, routes: 'u3:0' },
  { sets: six, level: 'local-quorum', down: 'u1', routes: 'u2:0' },
  { sets: six, level: 'three', routes: 'u1:0' },
  { sets: six, level: 'quorum', routes: 'u1:1' },
  { sets: six, level: 'quorum', down: 'e3', routes: 'u1:2' },
  { sets: six, level: 'each-quorum', routes: 'u1:2' },
  { sets: six, level: 'all', routes: 'u1:3' },
  { sets: six, level: 'two', down: 'u1 u2 u3', partition: 1, routes: 'u2:0' },
  { sets: 'e1 u1 u2 u3 a1', level: 'quorum', routes: 'u1:2 a1:1' },
  { sets: 'e1 e2 e3', level: 'all', learners: 'u1 u2', down: 'u1', routes: 'u2:0' },
  { sets: six, level: 'local-one', learners: 'u4', routes: 'u1:0' },
  { sets: six, level: 'local-one', learners: 'u4', down: 'u1 u2 u3', routes: 'u4:0' },
  { sets: `${six}/e1 e2 e3 u1 u2 u4`, level: 'each-quorum', routes: 'u1:3' },
])('$level on $sets (down: $down, learners: $learners) takes the routes "$routes"', (row) => {
  const { sets, level, down = '', learners = '', partition = 0 } = row;
  const owners = sets.split('/').map(nodesOf);
  const requirement = requirementOf({ kind: 'level', level, region: 'e' }, owners, 'write', regionOf);
  if (requirement.kind === 'invalid') throw new Error(requirement.problem);
  const key = { partition, replicas: [...new Set(owners.flat())], learners: nodesOf(learners), region: 'e' };
  const routes = planRoutes(key, requirement.groups, regionOf, (node) => !down.includes(node));
  expect(routes.map(({ relay, wanted }) => `${relay}:${wanted}`).join(' ')).toBe(row.routes);
});

test('the hedging delay is twice the usual time, but leaves half of the deadline for direct sends', () => {
  expect([relayHedgeMs(1, 5_000), relayHedgeMs(80, 5_000), relayHedgeMs(60_000, 5_000)]).toEqual([
    100, 160, 2_500,
  ]);
});

test('a window limits the number, size and delay of relays, but always admits one', () => {
  const window = new RelayWindow({ callsMax: 3, bytesMax: 100, delayMsMax: 10 });
  const large = { bytes: 500, startedMs: 0 };
  expect([window.begin(large), window.begin({ bytes: 1, startedMs: 0 })]).toEqual([true, false]);
  window.end(large);
  const oldest = { bytes: 1, startedMs: 0 };
  const admits = (startedMs: number): boolean => window.begin({ bytes: 1, startedMs });
  expect([window.begin(oldest), admits(10), admits(11)]).toEqual([true, true, false]);
  window.end(oldest);
  expect([admits(11), admits(11), admits(11)]).toEqual([true, true, false]);
});
