import fc from 'fast-check';
import { expect, test } from 'vitest';
import { WriteCore } from '../coordinator/core/write-core.ts';
import {
  areSameStrengths,
  type ConsistencyLevel,
  lackingGroup,
  quorumLevelOf,
  type ResponseGroup,
  requirementOf,
  restoreGroupsOf,
  type Strength,
} from './consistency-level.ts';
import { type NodeId, nodeId } from './identity.ts';

/** The first letter of a node's name stands for its region. */
const regionOf = (node: NodeId): string | undefined => node[0];
const nodesOf = (text: string): NodeId[] => text.split(' ').map(nodeId);
const at = (level: ConsistencyLevel, region: string): Strength => ({ kind: 'level', level, region });

function groupsOf(strength: Strength, ...owners: (readonly NodeId[])[]): readonly ResponseGroup[] {
  const requirement = requirementOf(strength, owners, 'write', regionOf);
  if (requirement.kind === 'invalid') throw new Error(requirement.problem);
  return requirement.groups;
}

function textOf(groups: readonly ResponseGroup[]): string {
  return groups
    .map(
      ({ nodes, responses, region }) => `${responses} of ${nodes.join(' ')}${region ? ` in ${region}` : ''}`,
    )
    .join(', ');
}

test.each([
  ['local-one', 'e', 'e1 e2 e3 u1 u2', '1 of e1 e2 e3 in e'],
  ['local-quorum', 'e', 'e1 e2 e3 u1 u2', '2 of e1 e2 e3 in e'],
  ['local-quorum', 'u', 'e1 e2 e3 u1', '1 of u1 in u'],
  ['local-quorum', 'a', 'e1 e2 e3 u1 u2', '3 of e1 e2 e3 u1 u2'],
  ['each-quorum', 'a', 'e1 e2 e3 u1 u2', '2 of e1 e2 e3 in e, 2 of u1 u2 in u'],
  ['quorum', 'e', 'e1 e2 e3 u1 u2 u3', '4 of e1 e2 e3 u1 u2 u3'],
  ['two', 'u', 'e1 e2 u1', '2 of e1 e2 u1'],
  ['all', 'e', 'e1 u1', '2 of e1 u1'],
  // In the joint phase, each arrangement has its own local set.
  ['local-quorum', 'u', 'e1 e2 e3|e1 e2 e3 u1 u2 u3', '2 of e1 e2 e3, 2 of u1 u2 u3 in u'],
  ['local-quorum', 'u', 'e1 e2 e3 u1|e1 e2 e3', '1 of u1 in u, 2 of e1 e2 e3'],
  ['each-quorum', 'e', 'e1|e2 u1', '1 of e1 in e, 1 of e2 in e, 1 of u1 in u'],
] as const)('%s from region %s on %s needs %s', (level, region, owners, expected) => {
  expect(textOf(groupsOf(at(level, region), ...owners.split('|').map(nodesOf)))).toBe(expected);
});

test('requests from different regions never share a quorum', () => {
  expect(areSameStrengths(at('local-quorum', 'e'), at('local-quorum', 'e'))).toBe(true);
  expect(areSameStrengths(at('local-quorum', 'e'), at('local-quorum', 'u'))).toBe(false);
});

test('the reads that an operation makes on its own keep the reach of its level', () => {
  const levels = ['any', 'local-one', 'local-quorum', 'each-quorum', 'all'] as const;
  expect(levels.map((level) => quorumLevelOf(at(level, 'e')))).toEqual(
    (['quorum', 'local-quorum', 'local-quorum', 'each-quorum', 'quorum'] as const).map((level) =>
      at(level, 'e'),
    ),
  );
});

test('an acknowledgment from another region does not count toward a local level', () => {
  const replicas = nodesOf('e1 e2 e3 u1 u2 u3');
  const core = new WriteCore({
    replicas,
    groups: groupsOf(at('local-quorum', 'e'), replicas),
    syncedOnly: false,
  });
  for (const node of nodesOf('e1 u1 u2 u3')) core.acknowledged(node, true);
  expect(core.step()).toEqual({ kind: 'wait' });
  expect(core.shortfall).toEqual({ required: 2, answered: 1, region: 'e' });
  core.acknowledged(nodeId('e3'), true);
  expect(core.step()).toEqual({ kind: 'done' });
});

test('a change between two disjoint sets of 15 replicas counts every replica', () => {
  const setOf = (from: number): NodeId[] =>
    Array.from({ length: 15 }, (_, index) => nodeId(`${'eua'[index % 3]}${from + index}`));
  const replicas = [...setOf(0), ...setOf(15)];
  const groups = groupsOf(at('each-quorum', 'e'), setOf(0), setOf(15));
  const core = new WriteCore({ replicas, groups, syncedOnly: false });
  const needed = groups.flatMap(({ nodes }) => nodes.slice(2));
  for (const node of needed) {
    expect(core.step()).toEqual({ kind: 'wait' });
    core.acknowledged(node, true);
  }
  expect(core.step()).toEqual({ kind: 'done' });
});

const regions = ['e', 'u', 'a'];
const replicaSets = fc.subarray(nodesOf('e1 e2 e3 e4 u1 u2 u3 a1 a2'), { minLength: 1 });
const quorumLevels = fc
  .tuple(fc.constantFrom('quorum', 'local-quorum', 'each-quorum'), fc.constantFrom(...regions))
  .map(([level, region]) => ({ level, region }));

/** Returns every subset of the nodes that meets the groups. */
function quorumsOf(groups: readonly ResponseGroup[], nodes: readonly NodeId[]): readonly NodeId[][] {
  return Array.from({ length: 2 ** nodes.length }, (_, bits) =>
    nodes.filter((_, index) => (bits & (1 << index)) !== 0),
  ).filter((subset) => lackingGroup(groups, (node) => subset.includes(node)) === undefined);
}

test('the levels that promise to overlap do, before, during and after a change', () => {
  fc.assert(
    fc.property(replicaSets, replicaSets, quorumLevels, quorumLevels, (present, next, one, other) => {
      const mustOverlap =
        [one.level, other.level].includes('each-quorum') ||
        (one.level === other.level && (one.level === 'quorum' || one.region === other.region));
      fc.pre(mustOverlap);
      const replicas = [...new Set([...present, ...next])];
      for (const settled of [present, next]) {
        const groups = groupsOf(at(other.level, other.region), settled);
        for (const owners of [[settled], [present, next]]) {
          const quorums = quorumsOf(groupsOf(at(one.level, one.region), ...owners), replicas);
          const isMissed = (quorum: readonly NodeId[]): boolean =>
            lackingGroup(groups, (node) => !quorum.includes(node)) === undefined;
          expect(quorums.filter(isMissed)).toEqual([]);
        }
      }
    }),
  );
});

test('a restore overlaps every quorum in which the corrupt replica was not alone', () => {
  fc.assert(
    fc.property(replicaSets, quorumLevels, (replicas, { level, region }) => {
      const corrupt = replicas[0] as NodeId;
      const restore = restoreGroupsOf([replicas], regionOf).filter(({ nodes }) => nodes.includes(corrupt));
      const isMissed = (quorum: readonly NodeId[]): boolean =>
        lackingGroup(restore, (node) => node !== corrupt && !quorum.includes(node)) === undefined;
      const groups = groupsOf(at(level, region), replicas);
      fc.pre(groups.some(({ nodes }) => nodes.includes(corrupt)));
      const isAlone = (quorum: readonly NodeId[]): boolean =>
        quorum.includes(corrupt) && groups.some(({ nodes }) => nodes.length === 1 && nodes[0] === corrupt);
      const quorums = quorumsOf(groups, replicas).filter(
        (quorum) => quorum.includes(corrupt) && !isAlone(quorum),
      );
      expect(quorums.filter(isMissed)).toEqual([]);
    }),
  );
});
