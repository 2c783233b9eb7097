/**
 * The data and backups of every release open in the current server. README.md describes the samples.
 *
 * @module-tag gate
 */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { Metadata } from 'nice-grpc';
import { expect, onTestFinished, test } from 'vitest';
import type { GetResponse, KeyValueServiceClient } from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel, type Key } from '../../src/gen/kindred/v1/types.ts';
import { releases } from '../../tools/releases.ts';
import { startLocalNodes } from '../support/clusters/local-nodes.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';
import { openSample, type Sample, unpackSample } from './samples.ts';

const samples = releases.flatMap((release) => ['lsm', 'btree'].map((engine) => [release, engine] as const));

const named = (name: string, bucket = 'default') => ({ bucket, key: Buffer.from(name) });
const text = (value: string) => ({ data: Buffer.from(value) });
const nameOf = ({ bucket, key, groupKey }: Key): string => `${bucket}/${Buffer.from(groupKey ?? key)}`;
const saved = ({ reads }: Sample, name: string): GetResponse | undefined =>
  reads.find(({ key }) => nameOf(key) === name)?.response;

/** The live values and CRDTs of a response, without the metadata that a restore changes. */
const valuesOf = ({ versions }: GetResponse) =>
  versions.flatMap(({ body }) => (body?.$case === 'deleted' ? [] : [body?.value]));
const expiriesOf = ({ versions }: GetResponse) =>
  versions.flatMap(({ body, expireTime }) => (body?.$case === 'deleted' ? [] : [expireTime]));

test.for(samples)('the data of release %s opens on %s', async ([release, engine]) => {
  using sample = await unpackSample(release, engine);
  await using cluster = await openSample(sample, release, engine);
  const [first] = cluster.nodes;
  // An unpacked directory is a copy, and copies don't vote until the cluster is recovered, which fails until the nodes have connected.
  if (release !== '0.1.0')
    await expect.poll(() => first!.cluster.recoverCluster({ confirm: 'kindred' })).toBeDefined();

  const all = { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ALL } as const;
  const options = release === '0.1.0' ? { strength: all } : {};
  for (const client of cluster.nodes.map(retryingClient)) {
    const check = async ({ key, response }: Sample['reads'][number]): Promise<void> => {
      const { context, report, ...expected } = response;
      expect(await client.get({ key, options }), nameOf(key)).toMatchObject(expected);
    };
    await Promise.all(sample.reads.map(check));
  }

  const client = retryingClient(first!);
  if (release === '0.1.0') await checkSavedRequests(client, sample);
  if (sample.token !== undefined) {
    const metadata = Metadata({ authorization: `Bearer ${sample.token}` });
    expect(JSON.stringify(await first!.access.whoAmI({}, { metadata }))).toContain('shop');
  }
  const revision = saved(sample, 'seats/12A')?.revision;
  if (revision !== undefined) {
    const condition = { test: { $case: 'revision', value: revision } } as const;
    const put = await client.put({ key: named('12A', 'seats'), value: text('third'), condition });
    expect(Number(put.revision)).toBeGreaterThan(Number(revision));
  }
  if (saved(sample, 'seats/lease') !== undefined) {
    await client.delete({ key: named('lease', 'seats') });
    expect(valuesOf(await client.get({ key: named('attached', 'seats') }))).toEqual([]);
  }
  if (existsSync(join(sample.path, 'data/crashed')))
    expect(valuesOf(await client.get({ key: named('logged') }))).toMatchObject([text('last')]);
  if (saved(sample, 'default/reset') !== undefined) await checkResets(client);
});

test.for(samples.filter(([release]) => release !== '0.1.0'))(
  'the backups of release %s on %s restore',
  async ([release, engine]) => {
    using sample = await unpackSample(release, engine);
    const [directory, repository] = [join(sample.path, 'directory'), join(sample.path, 'repository')];
    const sources = [[directory], ['--repo', repository]].filter((source) => existsSync(source.at(-1)!));
    expect(sources).not.toEqual([]);
    for (const source of sources) {
      const cluster = await startLocalNodes(1, { cluster: { replication: 1, partitions: 16 } });
      onTestFinished(() => cluster.stop());
      const node = cluster.node('n1');
      const environment = { KINDRED_BACKUP_KEY_FILE: join(sample.path, 'identity') };
      const run = (...args: readonly string[]) => runCommandLine(node.address, args, { environment });
      const restore = await run('restore', ...source);
      expect(restore.code, restore.err).toBe(0);

      const client = retryingClient(node);
      for (const { key, response } of sample.reads) {
        const restored = await client.get({ key });
        expect(valuesOf(restored), nameOf(key)).toEqual(valuesOf(response));
        // A restore delays the expiry of a linearizable CRDT by the time that its write takes.
        for (const [index, expiry] of expiriesOf(response).entries())
          expect(Math.abs(seconds(expiriesOf(restored)[index]) - seconds(expiry)), nameOf(key)).toBeLessThan(
            60,
          );
      }
      if (saved(sample, 'default/reset') !== undefined) await checkResets(client);

      const { key, response } = sample.reads[0]!;
      await client.put({ key, value: text('mistake') });
      const rewind = await run(
        'rewind',
        ...source,
        '--prefix',
        `${Buffer.from(key.key)}`,
        '--confirm',
        'default',
      );
      expect(rewind.code, rewind.err).toBe(0);
      expect(valuesOf(await client.get({ key }))).toEqual(valuesOf(response));

      if (source[0] !== '--repo') continue;
      // The repository belongs to the sample's cluster, so this one must take it over first. Release 0.5.0 recorded no UID.
      const { err } = await run('backup', ...source);
      expect(err).toMatch(release === '0.5.0' ? /--take-over kindred/ : /--take-over kindred\/[0-9a-f]{8}/);
      const label = /--take-over ([\w/]+)/.exec(err)?.[1];
      expect(await run('backup', ...source, '--take-over', `${label}`)).toMatchObject({ code: 0 });
    }
  },
);

function seconds(time: GetResponse['versions'][number]['expireTime']): number {
  return Number(time?.seconds ?? 0);
}

/** A context and a request ID that a client kept during the upgrade still work. */
async function checkSavedRequests(client: KeyValueServiceClient, sample: Sample): Promise<void> {
  const causality = { $case: 'context', value: saved(sample, 'default/cart')!.context } as const;
  await client.put({ key: named('cart'), value: text('merged'), causality });
  expect(valuesOf(await client.get({ key: named('cart') }))).toMatchObject([text('merged')]);
  const options = { requestId: Buffer.from('released-write-1') };
  await client.put({ key: named('with-id'), value: text('once'), options });
  expect((await client.get({ key: named('with-id') })).versions).toHaveLength(1);
}

/** The first update after a reset sets the expiry, and the removed count stays removed. */
async function checkResets(client: KeyValueServiceClient): Promise<void> {
  for (const name of ['reset', 'overlapped', 'emptied']) {
    await client.update({ key: named(name), changes: [{ change: { $case: 'count', value: '1' } }] });
    const response = await client.get({ key: named(name) });
    expect([valuesOf(response), expiriesOf(response)], name).toMatchObject([[{ count: '1' }], [undefined]]);
  }
}
