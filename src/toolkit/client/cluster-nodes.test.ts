import { expect, test } from 'vitest';
import { partial } from '../../../test/support/fakes/partial.ts';
import { memberIdentity } from '../../admin/core/discovery.ts';
import { nodeId } from '../../core/identity.ts';
import { hash64 } from '../../env/xxhash.ts';
import { Topology } from '../../gen/kindred/v1/topology.ts';
import type { ClusterClient, Node } from './client.ts';
import { askNodes, clusterNodes } from './cluster-nodes.ts';
import { CallFailure } from './failure.ts';

type Ask = (node: Node) => Promise<never>;

interface Situation {
  /** The error of GetPlacement for the default bucket. */
  readonly code?: string;
  readonly buckets?: readonly string[];
  /** Whether the endpoint forwards calls to n2. */
  readonly forwards?: boolean;
  /** Whether the endpoint has never learned the identity of n2. */
  readonly isCutOff?: boolean;
  readonly endpoints?: readonly string[];
  readonly ids?: readonly string[];
}

/** The endpoint is n1. The address of n2 leads to a node with the same names, in another installation. */
function clientOf(situation: Situation): ClusterClient {
  const { code, buckets = [], forwards, isCutOff, endpoints = ['n1:7400'], ids = ['n1', 'n2'] } = situation;
  const nodes = ids.map((id) => ({ id, address: `${id}:7400` }));
  const fail = (code: string, reason = ''): never => {
    throw new CallFailure({ message: code, code, reason, outcome: 'not-a-write' });
  };
  const placed = [
    { id: 'n1', identity: 1 },
    { id: 'n2', identity: isCutOff ? memberIdentity(hash64, 'shop', nodeId('n2'), undefined) : 2 },
  ];
  const call = async (_: unknown, method: string, { bucket }: { readonly bucket?: string }) => {
    if (method === 'getPlacement') return code && bucket === 'default' ? fail(code) : { nodes: placed };
    return {
      identity: 3,
      topology: Topology.create({ clusterId: 'shop', nodes }),
      buckets: buckets.map((name) => ({ name })),
      status: { members: ids.map((id) => ({ id, machine: id.split('-')[0] })) },
    };
  };
  const at = (endpoint: string): Node => ({ endpoint, call: call as Node['call'] });
  return partial<ClusterClient>({
    endpoints,
    query: call as ClusterClient['query'],
    read: (ask: Ask) => ask(at('n1:7400')),
    at: (endpoint: string, _: boolean, ask: Ask) => ask(at(endpoint)),
    through: async (endpoint: string, _: string, ask: Ask) =>
      forwards ? await ask(at(endpoint)) : fail('UNAVAILABLE', 'REPLICA_FAILURE'),
  });
}

test.for<['act' | 'inspect', Situation, string]>([
  ['act', {}, 'another node called n2'],
  ['act', { code: 'PERMISSION_DENIED', buckets: ['carts'] }, 'another node called n2'],
  ['inspect', { code: 'NOT_FOUND', buckets: ['carts'] }, 'another node called n2'],
  ['act', { code: 'PERMISSION_DENIED' }, 'cannot confirm'],
  ['act', { code: 'PERMISSION_DENIED', forwards: true }, 'ran at n1:7400'],
  ['act', { isCutOff: true }, 'with --endpoint n2:7400 --node n2'],
  ['act', { isCutOff: true, endpoints: ['n1:7400', 'n2:7400'] }, 'ran at n2:7400'],
  ['inspect', { isCutOff: true }, 'ran at n2:7400'],
])('a command that would %s, with %j: %s', async ([purpose, situation, expected]) => {
  const client = clientOf(situation);
  const nodes = await clusterNodes(client, 'n2', purpose);
  const [one] = await askNodes(client, nodes, async ({ endpoint }) => `ran at ${endpoint}`);
  expect(one?.kind === 'answer' ? one.response : one?.failure.message).toContain(expected);
});

test('an unknown name is rejected with a list of the machines and their shards', async () => {
  const client = clientOf({ ids: ['a-0', 'a-1', 'b-0', 'b-1'] });
  expect(await clusterNodes(client, 'b,a-1', 'act')).toMatchObject([
    { id: 'b-0' },
    { id: 'b-1' },
    { id: 'a-1' },
  ]);
  await expect(clusterNodes(client, 'z', 'act')).rejects.toThrow(
    'the machines are a, b, and the nodes are a-0, a-1, b-0, b-1',
  );
});
