import { expect, test } from 'vitest';
import { ChangeStep } from '../../gen/kindred/v1/cluster_pb.ts';
import { NodeState } from '../../gen/kindred/v1/topology_pb.ts';
import { ConsistencyLevel } from '../../gen/kindred/v1/types_pb.ts';
import { type Observations, verdictOf } from './verdict.ts';

const ids = ['n1', 'n2', 'n3', 'n4'].map((id) => ({ id }));
const three = { partitionBits: 2, replication: 3, nodes: ids, homes: [0, 1, 2, 1, 2, 3, 2, 3, 0, 3, 0, 1] };
const two = { ...three, replication: 2, homes: [0, 1, 1, 2, 2, 3, 3, 0] };
const usual = { name: 'a', levels: [ConsistencyLevel.QUORUM], table: three };
const states: Record<string, NodeState> = { u: NodeState.UP, s: NodeState.SUSPECT, f: NodeState.FAILED };

test.each<[string, Partial<Observations>, string, string]>([
  ['uuuu', {}, 'success', 'All 4 nodes are up, and the cluster is healthy.'],
  ['u', {}, 'success', 'The only node is up, and the cluster is healthy.'],
  ['uuuu', { alarms: 1 }, 'warning', 'All 4 nodes are up, but 1 alarm needs attention.'],
  ['uuuu', { unreported: ['n2'] }, 'warning', 'All 4 nodes are up, but n2 did not send a health report.'],
  ['uu', { step: ChangeStep.COPY }, 'accent', 'Both nodes are up, and a membership change is in progress.'],
  ['uuuf', {}, 'warning', 'n4 is down, but every key still has enough replicas.'],
  ['uuuf', { buckets: undefined }, 'warning', 'n4 is down.'],
  ['uuuf', { step: ChangeStep.BOTH }, 'warning', 'n4 is down, and a membership change is in progress.'],
  [
    'uuff',
    {},
    'danger',
    'n3 and n4 are down, so requests find too few replicas for about 50% of the keys in bucket a.',
  ],
  [
    'uusf',
    {},
    'danger',
    'n4 is down and n3 may be down, so requests may find too few replicas for about 50% of the keys in bucket a.',
  ],
  [
    'ufff',
    {},
    'danger',
    'n2, n3 and n4 are down, so requests find too few replicas for the keys in bucket a.',
  ],
  [
    'uuuf',
    {
      buckets: [
        usual,
        { ...usual, name: 'b', table: two },
        { ...usual, name: 'c', levels: [ConsistencyLevel.ALL] },
      ],
    },
    'danger',
    'n4 is down, so requests find too few replicas for about 50% of the keys in bucket b and for about 75% of the keys in bucket c.',
  ],
])('states %s with %o', (letters, more, tone, sentence) => {
  const nodes = [...letters].map((letter, at) => ({ id: `n${at + 1}`, state: states[letter] as NodeState }));
  const observations = {
    nodes,
    buckets: [usual],
    alarms: 0,
    unreported: [],
    step: ChangeStep.UNSPECIFIED,
    ...more,
  };
  expect(verdictOf(observations)).toEqual({ tone, sentence });
});

const regional = ['eu', 'eu', 'eu', 'us', 'us', 'us'].map((region, at) => ({ id: `n${at + 1}`, region }));
const everywhere = { partitionBits: 0, replication: 6, nodes: regional, homes: [0, 1, 2, 3, 4, 5] };
const carts = { name: 'carts', levels: [ConsistencyLevel.LOCAL_QUORUM], table: everywhere };
const others = {
  locks: { name: 'locks', levels: [ConsistencyLevel.LINEARIZABLE], table: everywhere },
  orders: {
    name: 'orders',
    levels: [ConsistencyLevel.LOCAL_ONE, ConsistencyLevel.EACH_QUORUM],
    table: everywhere,
  },
  taxes: { ...carts, name: 'taxes', table: { ...everywhere, replication: 3, homes: [3, 4, 5] } },
};

test.each<[string, (keyof typeof others)[], string, string]>([
  [
    'uuufff',
    [],
    'warning',
    'Region us is unreachable, but eu can still serve every bucket at its default levels.',
  ],
  [
    'uufuuf',
    ['locks', 'orders'],
    'warning',
    'n3 and n6 are down, but eu and us can still serve every bucket at its default levels.',
  ],
  [
    'uuufff',
    ['locks', 'taxes'],
    'danger',
    'Region us is unreachable, so requests through eu find too few replicas for the keys in buckets locks and taxes.',
  ],
  [
    'uuusss',
    ['locks'],
    'danger',
    'n4, n5 and n6 may be down, so requests through eu may find too few replicas for the keys in bucket locks.',
  ],
  [
    'uuuuff',
    ['locks'],
    'danger',
    'n5 and n6 are down, so requests through us find too few replicas for the keys in bucket carts.',
  ],
  [
    'uuuuff',
    ['orders'],
    'danger',
    'n5 and n6 are down, so requests through eu find too few replicas for the keys in bucket orders, and requests through us find too few replicas for the keys in buckets carts and orders.',
  ],
])('states %s in two regions, with carts and %j', (letters, names, tone, sentence) => {
  const nodes = regional.map(({ id, region }, at) => ({
    id,
    datacenter: region,
    state: states[letters.charAt(at)] as NodeState,
  }));
  const buckets = [carts, ...names.map((name) => others[name])];
  const observations = {
    nodes,
    buckets,
    alarms: 0,
    unreported: [],
    step: ChangeStep.UNSPECIFIED,
  };
  expect(verdictOf(observations)).toEqual({ tone, sentence });
});
