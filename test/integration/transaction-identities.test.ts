/**
 * The request IDs and quotas of identities that share a bucket.
 *
 * @module-tag slow
 */

import { createHash, randomBytes } from 'node:crypto';
import { createClient, Metadata } from 'nice-grpc';
import { expect, test } from 'vitest';
import { AccessMode, AccessServiceDefinition, Verb } from '../../src/gen/kindred/v1/access.ts';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit } from '../../tools/releases.ts';
import { valuesOf } from '../simulation/scenarios/harness/requests.ts';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';
import { add, bank, check, key, put, remove, withId } from '../support/transaction-parts.ts';

const options = { nodes: 2, buckets: [{ ...bank, replication: 2 }], flags: quickFlags };

/** Creates the identity and a new token for it, and returns the call options with that token. */
async function signIn(node: RealNode, name: string, bytesPerSecond = 0): Promise<{ metadata: Metadata }> {
  const id = randomBytes(6).toString('hex');
  const token = `kindred_${id}_${randomBytes(32).toString('base64url')}`;
  const grants = [{ verbs: [Verb.VERB_READ, Verb.VERB_WRITE, Verb.VERB_DELETE], bucket: bank.name }];
  const quota = bytesPerSecond === 0 ? undefined : { bytesPerSecond };
  await createClient(AccessServiceDefinition, node.channel).changeAccess({
    changes: [
      { change: { $case: 'role', value: { name: 'tenant', grants } } },
      { change: { $case: 'identity', value: { name, roles: ['tenant'], quota } } },
      {
        change: {
          $case: 'token',
          value: { id, identity: name, hash: createHash('sha256').update(token).digest() },
        },
      },
      { change: { $case: 'mode', value: AccessMode.ACCESS_MODE_REPORT } },
    ],
  });
  return { metadata: Metadata({ authorization: `Bearer ${token}` }) };
}

test('identities have their own request IDs, and a retry counts once across releases and tokens', async () => {
  await using cluster = await RealCluster.start({
    ...options,
    checkout: await checkoutOfRelease(previousCommit),
  });
  const node = cluster.node(0);
  const [upgraded, released] = [retryingClient(node), retryingClient(cluster.node(1))];
  const [ann, ben] = [await signIn(node, 'ann'), await signIn(node, 'ben')];
  const order = (name: string, id: number, amount = 1) => ({
    checks: [check(`${name}/banned`, 'absent')],
    mutations: [add(name, amount)],
    ...withId(id),
  });
  await released.transact(order('ann', 1), ann);
  await node.kill('SIGTERM');
  node.runsFrom(root);
  node.start();
  await cluster.ready();

  const replayed = { applied: true, replayed: true };
  expect(await upgraded.transact(order('ann', 1), ann)).toMatchObject(replayed);
  await upgraded.transact(order('ann', 2), ann);
  expect(await released.transact(order('ann', 2), ann)).toMatchObject(replayed);

  for (const id of [1, 2]) await upgraded.transact(order('ben', id), ben);
  const rotated = await signIn(node, 'ben');
  expect(await upgraded.transact(order('ben', 2), rotated)).toMatchObject(replayed);
  await expect(upgraded.transact(order('ben', 2, 5), rotated)).rejects.toThrow('already used');
  const { results } = await upgraded.transactGet({ keys: [key('ann'), key('ben')] });
  expect(results.map(valuesOf)).toEqual([['2'], ['2']]);
});

test('the value that a failed transaction rewrites counts toward the byte quota', async () => {
  await using cluster = await RealCluster.start({
    ...options,
    nodes: 1,
    buckets: [{ ...bank, replication: 1 }],
  });
  const node = cluster.node(0);
  await retryingClient(node).transact({ mutations: [put('large', 'x'.repeat(900_000))] });
  const ann = await signIn(node, 'ann', 1_000);
  const request = { checks: [check('large', 'absent')], mutations: [remove('large')] };
  expect((await retryingClient(node).transact(request, ann)).applied).toBe(false);
  await expect(node.keyValue.transact(request, ann)).rejects.toThrow(/RESOURCE_EXHAUSTED.*quota/);
});
