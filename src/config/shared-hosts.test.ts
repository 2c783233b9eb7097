import { expect, test } from 'vitest';
import { parseConfig, parseMemberFlag } from './parse-config.ts';

function warningsOf(members: string, replication = 3): string[] {
  const flags = [
    { path: 'members', value: members.split(' ').map(parseMemberFlag), name: '--member' },
    { path: 'node', value: 'n1', name: '--node' },
    { path: 'cluster.replication', value: replication, name: '--replication' },
  ];
  return parseConfig({ flags }).warnings.filter((warning) => warning.includes('share the host'));
}

test('warns about nodes on one host that are in different zones', () => {
  expect(warningsOf('n1@a n2@A:1:2:3 n3@b n4@c')).toEqual([
    expect.stringMatching(/^n1, n2 share the host a, .* put them in the same zone/),
  ]);
});

test('warns about nodes in one zone if there are too few zones to keep their replicas apart', () => {
  expect(warningsOf('n1@a/x n2@a:1:2:3/x n3@b/y')).toEqual([expect.stringContaining('at least 3 zones')]);
});

test.for([
  ['each host is one zone', 'n1@a/x n2@a:1:2:3/x n3@b n4@c', 3],
  ['keys have one replica', 'n1@a n2@a:1:2:3', 1],
  ['the cluster is on the loopback interface', 'n1@127.0.0.1 n2@127.0.0.1:1:2:3', 2],
] as const)('does not warn if %s', ([, members, replication]) => {
  expect(warningsOf(members, replication)).toEqual([]);
});
