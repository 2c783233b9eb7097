/** Commands and HTTP requests that involve several replicas. The simulated scenarios check the protocols behind them. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

const ids = ['n1', 'n2', 'n3'];
let cluster: LocalNodes;
let n1: LocalNode;

beforeAll(async () => {
  const buckets = [{ name: 'locks', conflict_policy: 'linearizable' }];
  cluster = await startLocalNodes(3, { buckets, http: { api: true } });
  n1 = cluster.node('n1');
});

afterAll(() => cluster?.stop());

/** Runs a command that must succeed, and returns its output. */
async function kindred(line: string, { address } = n1): Promise<string> {
  const { code, out, err } = await runCommandLine(address, line.split(' '));
  expect(code, err).toBe(0);
  return out;
}

test('repair and divergence report that the replicas are in sync', async () => {
  await kindred('put k v --level all');
  expect(JSON.parse(await kindred('repair --watch --json'))).toMatchObject({
    repairs: ids.map((node) => ({ node, state: 'done', counters: { keys_repaired: 0 } })),
  });
  // Poll, because a slow replica counts as unknown.
  await expect
    .poll(async () => JSON.parse(await kindred('divergence --json')))
    .toMatchObject({ nodes: ids.map((node) => ({ node, divergent: 0, unknown: 0 })) });
});

test('over HTTP, a new Idempotency-Key is applied to a long-lived key, and an old one is not', async () => {
  const url = `${n1.httpOrigin}/v1/buckets/locks/keys/k`;
  const put = (body: string): Promise<void> =>
    expect
      .poll(async () => (await fetch(url, { method: 'PUT', body, headers: { 'Idempotency-Key': body } })).ok)
      .toBe(true);
  const client = retryingClient(n1.clients);
  const key = { bucket: 'locks', key: Buffer.from('k') };
  await put('old');
  await Promise.all(Array.from({ length: 40 }, () => client.put({ key, value: { data: Buffer.from('v') } })));
  await put('new');
  await put('old');
  expect((await client.get({ key })).versions[0]?.body).toMatchObject({
    value: { data: Buffer.from('new') },
  });
});

test('bucket update changes the replication factor', { tags: 'slow' }, async ({ onTestFinished }) => {
  const own = await startLocalNodes(2, { cluster: { id: 'local', partitions: 8, replication: 1 } });
  onTestFinished(own.stop);
  const run = (line: string) => kindred(line, own.node('n1'));
  expect(await run('bucket update default --replication 2 --watch')).toMatch(
    /^map version \d+: the change is done/,
  );
  expect(JSON.parse(await run('buckets --json')).buckets).toMatchObject([
    { name: 'default', replication: 2 },
  ]);
  expect(JSON.parse(await run('cluster export --json')).cluster.replication).toBe(2);
});
