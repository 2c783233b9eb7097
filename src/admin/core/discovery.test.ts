import { expect, test } from 'vitest';
import { nextReplicaId, nodeId } from '../../core/identity.ts';
import { loadHash64 } from '../../env/xxhash.ts';
import { discoveryOff, memberIdentity } from './discovery.ts';

const members = [
  { client: 'a:7401', machine: 'a:7400' },
  { client: 'a:7402', machine: 'a:7400' },
  { client: 'b:7400' },
  { client: 'c:7400' },
];

test.each([
  ['auto', ['b:7400', 'c:7400'], true],
  ['auto', ['a:7400', 'a:7402', 'b:7400'], true],
  ['auto', ['a:7400'], true],
  ['auto', ['a:7401'], false],
  ['auto', ['b:7400'], false],
  ['auto', ['b:7400', 'proxy:7400'], false],
  ['always', ['proxy:7400'], true],
  ['never', ['b:7400', 'c:7400'], false],
] as const)(
  'in %s mode, a client with the endpoints %j discovers members: %s',
  (mode, endpoints, expected) => {
    expect(discoveryOff(mode, endpoints, members) === undefined).toBe(expected);
  },
);

test.each([
  ['a name for a machine with shards', ['kindred-a:7400'], members, /kindred-a:7400.* such as a:7400/, true],
  ['a stale endpoint', ['b:7400', 'gone:7400'], members.slice(2), /^no member advertises gone:7400/, true],
  ['a proxy in front of nodes without shards', ['proxy:7400'], members.slice(2), /may be a proxy/, false],
  ['a single node', ['b:7400'], members, /lists a single node/, false],
])('explains why discovery is off for %s', (_, endpoints, addresses, reason, isWarning) => {
  expect(discoveryOff('auto', endpoints, addresses)).toEqual({
    reason: expect.stringMatching(reason),
    isWarning,
  });
});

test('recommends a region if the endpoints span several', () => {
  const off = discoveryOff('auto', ['eu:7400', 'us:7400'], [{ client: 'eu:7400' }], [{ client: 'us:7400' }]);
  expect(off?.reason).toMatch(/span several regions, because us:7400 .* set the client's region/);
});

test('an identity depends on the cluster, the node and the store, but not on the replica IDs of one store', async () => {
  const hash64 = await loadHash64();
  const of = (cluster: string, node: string, replica?: number): number =>
    memberIdentity(hash64, cluster, nodeId(node), replica);
  const all = [
    of('shop', 'n1', 7),
    of('blog', 'n1', 7),
    of('shop', 'n2', 7),
    of('shop', 'n1', 8),
    of('shop', 'n1'),
  ];
  expect(new Set(all).size).toBe(all.length);
  expect(of('shop', 'n1', nextReplicaId(7))).toBe(all[0]);
  expect(all[0]).toMatchInlineSnapshot(`2494251483794593`);
});
