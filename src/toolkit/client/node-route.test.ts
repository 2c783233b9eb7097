import { expect, test } from 'vitest';
import { partial } from '../../../test/support/fakes/partial.ts';
import { Topology } from '../../gen/kindred/v1/topology.ts';
import type { ClusterClient, Node } from './client.ts';
import { CallFailure } from './failure.ts';
import { reachNode, verifier } from './node-route.ts';

type Ask = (node: Node) => Promise<never>;

/** Returns a client whose routes fail with these reasons. */
function failingClient(reasons: { readonly through?: string; readonly at?: string }): ClusterClient {
  const run = async <Response>(
    route: 'through' | 'at',
    ask: (node: Node) => Promise<Response>,
  ): Promise<Response> => {
    const reason = reasons[route];
    if (reason === undefined) return await ask(partial({ endpoint: route }));
    throw new CallFailure({
      message: `${route} failed`,
      code: 'UNAVAILABLE',
      reason,
      outcome: 'not-a-write',
    });
  };
  return partial<ClusterClient>({
    through: (_endpoint: string, _member: string, ask: Ask) => run('through', ask),
    at: (_endpoint: string, _writes: boolean, ask: Ask) => run('at', ask),
  });
}

test.for([
  [{ at: 'CONNECTION' }, 'through'],
  [{ through: 'REPLICA_FAILURE' }, 'at'],
  [{ through: 'REPLICA_FAILURE', at: 'CONNECTION' }, 'through failed'],
  [{ through: 'OPERATION_RUNNING' }, 'through failed'],
] as const)('with the failures %j, a member gives %j', async ([reasons, result]) => {
  const reached = reachNode(
    failingClient(reasons),
    { id: 'a-0', address: 'a:7401', via: 'a:7400' },
    async (node) => node.endpoint,
  );
  expect(await reached.catch((error: Error) => error.message)).toEqual(result);
});

test.for([
  ['the same store', 7, ['shop', 'n1', 7], 'done'],
  ['a node whose identity the cluster has not learned', 'names-only', ['shop', 'n1', 8], 'done'],
  ['another node', 7, ['shop', 'n2', 8], 'leads to n2, not to n1'],
  ['another node with an unknown identity', 'names-only', ['shop', 'n2', 8], 'leads to n2, not to n1'],
  ['another cluster', 7, ['staging', 'n1', 8], 'leads to a node of the cluster "staging"'],
  ['a cluster with the same names', 7, ['shop', 'n1', 8], 'leads to another node called n1'],
] as const)('an address that leads to %s', async ([, wanted, [clusterId, self, identity], result]) => {
  const nodes = ['n1', 'n2'].map((id) => ({ id, stateReason: id === self ? '' : 'it responds' }));
  const call = async () => ({ identity, topology: Topology.create({ clusterId, nodes }) });
  const client = partial<ClusterClient>({
    through: failingClient({ through: 'CONNECTION' }).through,
    at: (endpoint: string, _: boolean, ask: Ask) => ask({ endpoint, call: call as Node['call'] }),
  });
  const verify = verifier({ id: 'n1', clusterId: 'shop' }, wanted);
  const reached = reachNode(
    client,
    { id: 'n1', address: 'n1:7400', via: 'n2:7400', verify },
    async () => 'done',
  );
  expect(await reached.catch((error: Error) => error.message)).toContain(result);
});
