/**
 * Runs the clients and the CLI of the previous release against three machines of two shards.
 *
 * @module-tag slow
 */

import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { missingFor } from '../../clients/conformance/languages.ts';
import type { JsonObject } from '../../clients/conformance/template.ts';
import { Testee } from '../../clients/conformance/testee.ts';
import { root, runCommand, runOrThrow } from '../../tools/command.ts';
import { checkoutOfRelease, extractFromRelease, previousCommit } from '../../tools/releases.ts';
import { quickFlags, RealCluster } from '../support/clusters/real-cluster.ts';

const buckets = [
  { name: 'default' },
  { name: 'single', replication: 1 },
  { name: 'agreed', conflict_policy: 'linearizable' },
];
const base64 = (text: string): string => Buffer.from(text).toString('base64');

/** Each function prepares the released client in `folder`, and returns the command that starts its testee. */
const commands = {
  typescript: async () => [process.execPath, 'testee/main.ts'],
  async go(folder: string) {
    await runOrThrow('go', ['build', '-buildvcs=false', '-o', 'testee', './internal/testee'], { folder });
    return [join(folder, 'testee')];
  },
  // The current client's environment supplies the dependencies, and PYTHONPATH takes precedence over the client that it has installed.
  python: async (folder: string) => [
    'env',
    `PYTHONPATH=${join(folder, 'src')}`,
    join(root, 'clients/python/.venv/bin/python'),
    '-m',
    'testee',
  ],
};

let cluster: RealCluster;
beforeAll(async () => {
  cluster = await RealCluster.start({ shards: 2, buckets, flags: quickFlags });
});
afterAll(() => cluster[Symbol.asyncDispose]());

test.for(['typescript', 'go', 'python'] as const)(
  'the %s client works through the ports of the machines, and with direct routing',
  async (language, { skip }) => {
    const missing = await missingFor(language);
    if (missing !== undefined) skip(missing);
    await using extracted = await extractFromRelease(previousCommit, [`clients/${language}`]);
    const folder = join(extracted.path, 'clients', language);
    const [command = '', ...flags] = await commands[language](folder);
    const { testee } = await Testee.start(command, flags, folder);
    onTestFinished(() => testee.end());
    const endpoints = cluster.nodes.map(({ address }) => address);
    for (const directRouting of [false, true]) {
      const client = `${language}-${directRouting}`;
      const ok = async (op: string, fields: JsonObject): Promise<JsonObject> => {
        const response = await testee.ask({ op, client, ...fields });
        if ('error' in response) throw new Error(`${op} failed: ${JSON.stringify(response.error)}`);
        return response.ok;
      };
      await ok('connect', { endpoints, directRouting, timeoutMs: 30_000, attempts: 100 });
      const keys = Array.from({ length: 24 }, (_, index) => base64(`${client}/${index}`));
      for (const { name: bucket } of buckets) {
        await ok('watch', {
          watch: `${client}-${bucket}`,
          bucket,
          prefix: base64(client),
          includeCurrent: true,
        });
        await Promise.all(keys.map((key) => ok('put', { bucket, key, value: { data: key } })));
        for (const key of keys)
          expect(JSON.stringify(await ok('get', { bucket, key }))).toContain(`"data":"${key}"`);
        expect(Number((await ok('count', { bucket, prefix: base64(client) }))['count'])).toBe(keys.length);
        const { items } = await ok('take', { watch: `${client}-${bucket}`, count: keys.length });
        expect(items).toHaveLength(keys.length);
        await ok('leave', { watch: `${client}-${bucket}` });
      }
      const actions = keys.slice(0, 6).map((key) => ({ op: 'delete', key }));
      expect(await ok('transact', { bucket: 'agreed', actions })).toMatchObject({ applied: true });
      if (!directRouting) continue;

      // The client finds each key's shard, and sends its reads there.
      const { homes } = await ok('placement', { keys: keys.map((key) => ({ bucket: 'single', key })) });
      for (const [index, key] of keys.entries()) {
        const { replicas } = await cluster
          .node(0)
          .topology.locate({ key: { bucket: 'single', key: Buffer.from(key, 'base64') } });
        const shard = replicas[0]?.nodeId;
        expect((homes as readonly unknown[])[index]).toEqual([shard]);
        await expect
          .poll(() => ok('get', { bucket: 'single', key }), { timeout: 30_000 })
          .toMatchObject({ report: { coordinator: shard } });
      }
    }
  },
);

test('the CLI reads, writes, backs up and reports the cluster', async () => {
  const program = join(await checkoutOfRelease(previousCommit), 'src/main.ts');
  const kindred = async (...args: string[]): Promise<string> => {
    const all = [program, ...args, '--endpoint', cluster.node(0).address];
    const { exitCode, stdout, output } = await runCommand(process.execPath, all, {
      folder: cluster.directory,
    });
    expect(exitCode, output).toBe(0);
    return stdout;
  };
  await kindred('put', 'cart', 'milk');
  expect(await kindred('get', 'cart')).toBe('milk');
  expect(await kindred('scan', '--prefix', 'cart')).toContain('cart');
  expect(await kindred('inspect', 'cart')).toMatch(/n1-[01]/);
  expect(await kindred('cluster', 'status')).toMatch(/^n3 +member/m);
  await expect
    .poll(() => kindred('status'), { timeout: 60_000, interval: 1000 })
    .toContain('3 of 3 machines up');
  await kindred('backup', 'saved');
});
