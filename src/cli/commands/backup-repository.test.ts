/** What `kindred backup --repo` reports when a scripted node hangs, lacks a proof or has another time. */

import { mkdtempSync, readdirSync, rmSync, truncateSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type CallContext, Status } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import { reject, ScriptedServer } from '../../../test/support/grpc/scripted-server.ts';
import { memberIdentity } from '../../admin/core/discovery.ts';
import type { ListedBackup } from '../../backup/core/chains.ts';
import { openRepository, repositoryEnv } from '../../backup/repository/open-repository.ts';
import { nodeId } from '../../core/identity.ts';
import { hash64 } from '../../env/xxhash.ts';
import { AccessServiceDefinition } from '../../gen/kindred/v1/access.ts';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import { type ExportRequest, ExportServiceDefinition } from '../../gen/kindred/v1/export.ts';
import { TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import { ErrorReason } from '../../gen/kindred/v1/types.ts';

const records = [{ key: { bucket: 'ledger', key: Buffer.from('a') } }];

async function scripted(script: object, buckets: readonly object[] = []) {
  const configuration = {
    cluster: { id: 'shop', partitions: 8 },
    members: [{}],
    buckets: [{ name: 'ledger', conflict_policy: 'linearizable' }, ...buckets],
  };
  const server = new ScriptedServer(
    [AccessServiceDefinition, ClusterServiceDefinition, ExportServiceDefinition, TopologyServiceDefinition],
    {
      exportConfiguration: async () => ({ configuration: JSON.stringify(configuration), mapNumber: 7 }),
      getTopology: async () => ({ clusterTime: { micros: repositoryEnv.clock.wallMicros() } }),
      getPlacement: async () => ({ nodes: [{ id: 'n1', identity: 1 }] }),
      getAccess: async () => ({ mapNumber: 7 }),
      ...script,
    },
  );
  await server.listen();
  const repo = mkdtempSync(join(tmpdir(), 'kindred-repository-'));
  onTestFinished(() => {
    server.close();
    rmSync(repo, { recursive: true });
  });
  const run = (...words: string[]) => runCommandLine(server.address, [...words, '--repo', repo]);
  return { repo, address: server.address, run, backUp: () => run('backup', '--no-encryption') };
}

test('a backup without a proof fails, unless it is meant to be incomplete', async () => {
  const { repo, address, run, backUp } = await scripted({
    async *export() {
      yield { records, done: true, hadTransactions: true, proof: { reason: 'node n2 restarted' } };
    },
  });
  const failure = { code: 1, err: expect.stringMatching(/because node n2 restarted.*--allow-incomplete/) };
  expect(await backUp()).toMatchObject(failure);
  expect(readdirSync(repo, { recursive: true, withFileTypes: true }).filter((one) => one.isFile())).toEqual(
    [],
  );
  const directory = join(repo, 'monday');
  expect(await runCommandLine(address, ['backup', directory])).toMatchObject(failure);
  expect((await runCommandLine(address, ['restore', directory, '--check'])).code).toBe(2);
  await run('backup', '--no-encryption', '--allow-incomplete');
  expect((await run('restore', '--allow-incomplete')).err).toContain('restoring the backup that started at');
});

test('a directory is not written in plaintext by surprise', async () => {
  const { repo, address } = await scripted({ export: provenExport });
  const environment = { KINDRED_BACKUP_KEY_FILE: 'backup.key' };
  const backUp = (...flags: string[]) => runCommandLine(address, ['backup', repo, ...flags], { environment });
  expect(await backUp()).toMatchObject({ code: 2, err: expect.stringContaining('--no-encryption') });
  expect((await backUp('--no-encryption')).code).toBe(0);
});

test("an earlier release's unproven backup needs --allow-unproven", async () => {
  const { repo, run, backUp } = await scripted({ export: provenExport });
  await backUp();
  const repository = await openRepository(repo, {
    environment: {},
    signal: AbortSignal.any([]),
    note: () => {},
  });
  const [listed] = (await repository.backups()) as [ListedBackup];
  const manifest = await repository.readManifest(listed);
  const { finished } = manifest;
  const later = new Date(listed.finishedMs + 1).toISOString();
  const buckets = manifest.buckets.map((bucket) => ({ ...bucket, unproven: 'node n2 restarted' }));
  await repository.writeManifest(listed.chain, { ...manifest, begun: later, finished: later, buckets });
  const warning = 'bucket ledger may hold part of a transaction, because node n2 restarted';
  expect((await run('restore', '--list')).out).toMatch(/ ok\n.* unproven\n$/);
  expect(await run('restore', '--check')).toMatchObject({ code: 0, err: `${warning}\n` });
  const rejected = await run('restore');
  expect(rejected.code).toBe(2);
  expect(rejected.err).toContain(
    `add --allow-unproven\n  To use an earlier, proven backup: --at ${finished}`,
  );
  for (const flags of [['--allow-unproven'], ['--at', String(finished)]])
    expect((await run('restore', ...flags)).err).toContain('restoring the backup that started at');
});

test('Ctrl-C ends a backup without adding anything', async () => {
  const { repo, backUp } = await scripted({
    async *export(_: unknown, { signal }: CallContext) {
      yield { records };
      process.emit('SIGINT');
      await new Promise((resolve) => signal.addEventListener('abort', resolve));
    },
  });
  expect(await backUp()).toMatchObject({
    code: 1,
    err: expect.stringContaining('interrupted, so no backup was added'),
  });
  expect(readdirSync(repo)).toEqual([]);
});

test('a bucket that is deleted during the scan is reported and left out', async () => {
  const { backUp } = await scripted({
    async *export(_: unknown, context: CallContext) {
      yield { records };
      reject(context, Status.NOT_FOUND, 'gone', {
        reason: ErrorReason.ERROR_REASON_BUCKET_UNKNOWN,
        topologyEpoch: 8,
      });
    },
  });
  expect(await backUp()).toMatchObject({
    code: 0,
    out: expect.stringMatching(/^full backup of 0 records/),
    err: expect.stringContaining('bucket ledger was deleted during the backup'),
  });
});

async function* provenExport() {
  yield { records, done: true, proof: { proven: true } };
}

test('a backup that is dated in the future does not hide later ones', async () => {
  const { run, backUp } = await scripted({ export: provenExport });
  const wallMicros = (Date.now() + 30 * 86_400_000) * 1000;
  const clock = vi.spyOn(repositoryEnv.clock, 'wallMicros').mockReturnValue(wallMicros);
  await backUp().finally(() => clock.mockRestore());
  const { finished } = (await run('backup', '--no-encryption', '--json')).json();
  expect(await run('restore', '--check')).toMatchObject({
    out: expect.stringContaining(String(finished)),
    err: expect.stringContaining('dated in the future'),
  });
});

test('the time that --check prints selects the same backup', async () => {
  const { run, backUp } = await scripted({ export: provenExport });
  let wallMicros = (Date.now() - 60_000) * 1000;
  const clock = vi.spyOn(repositoryEnv.clock, 'wallMicros').mockImplementation(() => (wallMicros += 1000));
  await backUp()
    .then(() => backUp())
    .finally(() => clock.mockRestore());
  const { out } = await run('restore', '--check');
  expect((await run('restore', '--check', '--at', out.trim().split(' ').at(-1) as string)).out).toBe(out);
});

test('the reader of a backup that was made with --local gets a warning', async () => {
  const { run } = await scripted({ export: provenExport });
  await run('backup', '--no-encryption', '--local');
  expect((await run('restore', '--check')).err).toContain('bucket ledger was read with --local');
});

test('an unavailable bucket fails the backup, and a restore does not silently lack it', async () => {
  const script = {
    async *export({ range }: ExportRequest, context: CallContext) {
      if (range?.bucket === 'cache') reject(context, Status.FAILED_PRECONDITION, 'n3 is down', {});
      yield* provenExport();
    },
  };
  const { run, backUp } = await scripted(script, [{ name: 'cache' }]);
  expect(await backUp()).toMatchObject({
    code: 1,
    out: expect.stringMatching(/^ledger: 1 record\nincomplete full backup/),
    err: expect.stringMatching(/bucket cache could not be saved: .*n3 is down/),
  });
  expect((await run('restore', '--list')).out).toMatch(/ cache=missing ledger=1 +incomplete\n$/);
  for (const flags of [[], ['--check'], ['--allow-unproven'], ['--bucket', 'cache']])
    expect(await run('restore', ...flags)).toMatchObject({
      code: 2,
      err: expect.stringContaining('lacks bucket cache'),
    });
  expect((await run('restore', '--check', '--bucket', 'ledger')).code).toBe(0);
  expect((await run('restore', '--allow-incomplete')).err).toContain('bucket cache is missing, because');
});

test('a rebuilt cluster is rejected although the same member is down in both', async () => {
  let identity = 1;
  const down = { id: 'n2', identity: memberIdentity(hash64, 'shop', nodeId('n2'), undefined) };
  const getPlacement = async () => ({ nodes: [{ id: 'n1', identity }, down] });
  const { run, backUp } = await scripted({ export: provenExport, getPlacement });
  await backUp();
  identity = 2;
  const { code, err } = await backUp();
  const [, label = ''] = /--take-over (shop\/\w+)/.exec(err) ?? [];
  expect(code).toBe(2);
  expect((await run('backup', '--no-encryption', '--take-over', label)).code).toBe(0);
  expect((await run('restore', '--list')).out.match(/shop\/\w+/g)).toEqual([
    label,
    expect.not.stringContaining(label),
  ]);
});

test('--list and --settings describe a backup and its cluster', async () => {
  const getAccess = async () => ({
    mapNumber: 7,
    roles: [{ name: 'reader' }],
    bucketQuotas: [{ bucket: 'ledger' }],
  });
  const { repo, run, backUp } = await scripted({ export: provenExport, getAccess });
  await backUp();
  expect((await run('restore', '--list')).out).toMatch(
    / cluster +key +roles +buckets +state\n.* shop\/\w{8} +none +1 +ledger=1 +ok\n$/,
  );
  expect((await run('restore', '--list', '--json')).json()['backups']).toMatchObject([
    {
      cluster: 'shop',
      buckets: [{ name: 'ledger', records: 1 }],
      publicKey: null,
      access: { roles: 1, identities: 0, quotas: 1 },
    },
  ]);
  const names = readdirSync(repo, { recursive: true, encoding: 'utf8' });
  truncateSync(join(repo, names.find((name) => name.includes('.records.')) as string));
  expect(await run('restore', '--list')).toMatchObject({
    code: 1,
    out: expect.stringMatching(/ corrupt\n$/),
  });
  expect((await run('restore', '--settings')).out).toMatch(/^cluster:\n {2}id: shop\n {2}partitions: 8\n/);
});

test("the clock is compared with the node's", async () => {
  const { backUp } = await scripted({
    getTopology: async () => ({ clusterTime: { micros: (Date.now() - 86_400_000) * 1000 } }),
  });
  expect(await backUp()).toMatchObject({ code: 1, err: expect.stringContaining("ahead of the cluster's") });
});
