// @module-tag gate

/** Backups to a repository in a folder, through the command line and against real nodes. */

import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { root, runCommand } from '../../tools/command.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { until } from '../support/clusters/until.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';

const directory = mkdtempSync(join(tmpdir(), 'kindred-repository-'));
const keyFile = join(directory, 'backup.key');
const environment = { KINDRED_BACKUP_KEY_FILE: keyFile };
/** Nothing listens on this port, so a command that uses it needs no cluster. */
const noCluster = '127.0.0.1:1';
let source: LocalNodes;
let address: string;

function run(
  endpoint: string,
  line: string,
  variables: Record<string, string> = environment,
): Promise<CommandResult> {
  return runCommandLine(endpoint, line.split(' '), { environment: variables });
}

async function succeed(endpoint: string, ...lines: string[]): Promise<CommandResult> {
  let result: CommandResult | undefined;
  for (const line of lines) {
    result = await run(endpoint, line);
    expect(result.code, `${line}: ${result.err}`).toBe(0);
  }
  return result as CommandResult;
}

/** Returns the records of an export, without its header and trailer. */
async function exported(endpoint: string, bucket: string): Promise<string[]> {
  const { out } = await succeed(endpoint, `export --bucket ${bucket}`);
  return out.trimEnd().split('\n').slice(1, -1).sort();
}

async function newCluster(settings = {}): Promise<string> {
  const cluster = await startLocalNodes(1, settings);
  onTestFinished(() => cluster.stop());
  return (cluster.nodes[0] as LocalNode).address;
}

beforeAll(async () => {
  source = await startLocalNodes(1);
  address = (source.nodes[0] as LocalNode).address;
  await succeed(noCluster, `backup --new-key ${keyFile}`);
  await succeed(address, 'put first 1');
});

afterAll(async () => {
  await source.stop();
  rmSync(directory, { recursive: true });
});

test("an incremental backup doesn't restore a purged value from the backup that it builds on", async () => {
  const repo = join(directory, 'purged');
  const buckets = ['siblings', 'linearizable'].map((name) => ({ name, conflict_policy: name, history: 9 }));
  const [from, target] = [
    await newCluster({ buckets: [{ name: 'default' }, ...buckets] }),
    await newCluster(),
  ];
  for (const { name } of buckets) await succeed(from, `put k secret -b ${name}`, `put k other -b ${name}`);
  await succeed(from, `backup --repo ${repo}`, ...buckets.map(({ name }) => `delete k --purge -b ${name}`));
  expect((await succeed(from, `backup --repo ${repo} --json`)).json()).toMatchObject({ full: false });
  await succeed(target, `restore --repo ${repo}`);
  for (const { name } of buckets) {
    const { out } = await succeed(target, `history k -b ${name}`);
    expect(out).toContain('deleted');
    expect(out).not.toMatch(/secret|other/);
  }
});

test("each backup restores the source's export into a cluster with another partition count", {
  tags: 'slow',
}, async () => {
  const repo = join(directory, 'history');
  const { cluster } = (source.nodes[0] as LocalNode).clients;
  const create = (name: string, policy: string) =>
    cluster.createBucket({ name, settings: { conflict_policy: policy } });
  const buckets = ['default', 'again', 'ledger'];
  await create('again', 'siblings');
  await create('ledger', 'linearizable');
  const steps = [
    async () => {
      for (let at = 0; at < 8; at++)
        await succeed(address, `put user/${at} v1`, `put k${at} v1 --group cart/${at % 2}`);
      await succeed(address, 'put old 1 -b again', 'put lives 1 --ttl 1h');
      await succeed(address, 'update visits --count 2');
    },
    async () => {
      await succeed(address, 'delete user/1', 'put user/2 v2', 'put user/3 other --blind add-sibling');
      await succeed(address, 'update visits --count 3', 'delete k1 --group cart/1', 'touch user/4 --ttl 1d');
      await cluster.deleteBucket({ name: 'again' });
      // The name stays reserved for over half a minute, until no write to the old bucket can be in flight.
      await until(() => create('again', 'last-write-wins').then(() => true), 240_000);
      await succeed(address, 'put new 2 -b again', 'put balance 7 -b ledger');
    },
  ];
  const history = [];
  for (const step of steps) {
    await step();
    const made = (await succeed(address, `backup --repo ${repo} --json`)).json();
    history.push({ made, records: await Promise.all(buckets.map((bucket) => exported(address, bucket))) });
  }
  expect(history.map(({ made }) => made['full'])).toEqual([true, false]);
  for (const { made, records } of history) {
    const target = await newCluster({ cluster: { id: 'other', partitions: 16 } });
    const selected = `--repo ${repo} --at ${made['finished']}`;
    await succeed(noCluster, `restore ${selected} --check`);
    await succeed(target, `restore ${selected}`);
    expect(await exported(target, 'default')).toEqual(records[0]);
    expect(await exported(target, 'again')).toEqual(records[1]);
    await succeed(target, `restore ${selected} --bucket default --into copy`);
    const copied = await exported(target, 'copy');
    expect(copied.map((line) => line.replace('"copy"', '"default"'))).toEqual(records[0]);
    // A restore gives a linearizable key a new revision.
    expect((await run(target, 'get balance -b ledger')).out.trim()).toBe(records[2]?.length === 0 ? '' : '7');
  }

  const { out } = await succeed(noCluster, `restore --repo ${repo} --list`);
  expect(out).toMatch(/^finished .* state\n\S+Z .* full .* ok\n\S+Z .* incremental .* ok\n$/);
  const early = await run(noCluster, `restore --repo ${repo} --at 2020-01-01T00:00Z`);
  expect(early.err).toContain(`The oldest finished at ${history[0]?.made['finished']}`);
});

test('a corrupt object or a wrong key stops a restore before it changes the cluster', async () => {
  const repo = join(directory, 'corrupt');
  await succeed(address, `backup --repo ${repo}`, `backup --new-key ${keyFile}.other`);
  for (const flag of ['--check', '--list']) {
    const wrong = await run(noCluster, `restore --repo ${repo} ${flag}`, {
      KINDRED_BACKUP_KEY_FILE: `${keyFile}.other`,
    });
    expect(wrong).toMatchObject({ code: 2, err: expect.stringContaining('cannot decrypt') });
  }
  const name = readdirSync(repo, { recursive: true, encoding: 'utf8' }).find((one) =>
    one.includes('.records.'),
  );
  const bytes = readFileSync(join(repo, name as string));
  writeFileSync(join(repo, name as string), bytes.fill((bytes[200] as number) ^ 1, 200, 201));
  for (const flag of [' --check', '']) {
    const { code, err } = await run(noCluster, `restore --repo ${repo}${flag}`);
    expect([code, err]).toEqual([2, expect.stringContaining(`${name} does not match its checksum`)]);
  }
});

test('a replacement cluster gets what is left of a corrupt backup, and takes the repository over', {
  tags: 'slow',
}, async () => {
  const repo = join(directory, 'disaster');
  const lost = await newCluster();
  await succeed(lost, 'put old 1', `backup --repo ${repo}`);
  const objects = () =>
    readdirSync(repo, { recursive: true, encoding: 'utf8' }).filter((name) => name.includes('.records.'));
  const [first] = objects();
  await succeed(lost, 'put new 2', `backup --repo ${repo}`);
  const second = join(repo, objects().find((name) => name !== first) as string);
  const intact = readFileSync(second);
  writeFileSync(second, '');

  const replacement = await newCluster();
  expect(await run(replacement, `backup --repo ${repo}`)).toMatchObject({
    code: 2,
    err: expect.stringContaining('rebuilt or copied'),
  });
  expect(await run(replacement, `restore --repo ${repo} --allow-incomplete`)).toMatchObject({
    code: 1,
    out: 'default: 1 record, 0 already present\n',
    err: expect.stringMatching(/bucket default lacks 1 key, because .* checksum:\n {2}key "new"\n/),
  });
  writeFileSync(second, intact);
  const [takeOver] = /--take-over \S+/.exec((await succeed(replacement, `restore --repo ${repo}`)).err) ?? [];
  await succeed(replacement, `backup --repo ${repo} ${takeOver}`, `backup --repo ${repo}`);
  expect((await succeed(replacement, `restore --repo ${repo}`)).err).not.toContain('--take-over');
  expect((await run(lost, `backup --repo ${repo}`)).code).toBe(2);
});

test('--keep prunes all but three chains, and leaves no empty folders', async () => {
  const repo = join(directory, 'pruned');
  for (let backups = 0; backups < 5; backups++)
    await succeed(address, `backup --repo ${repo} --keep 1ms --full-every 1ms`);
  for (const folder of ['manifests', 'data']) expect(readdirSync(join(repo, folder))).toHaveLength(3);
  await succeed(noCluster, `restore --repo ${repo} --check`);
});

test('a key file is private, and is never overwritten', async () => {
  expect(statSync(keyFile).mode & 0o777).toBe(0o600);
  expect(await run(noCluster, `backup --new-key ${keyFile}`)).toMatchObject({
    code: 2,
    err: expect.stringContaining('already exists'),
  });
});

test('a key file works after Windows has saved it as UTF-16', async () => {
  const repo = join(directory, 'windows');
  await succeed(address, `backup --repo ${repo}`);
  const text = readFileSync(keyFile, 'utf8').replaceAll('\n', '\r\n');
  writeFileSync(`${keyFile}.txt`, `\ufeff${text}`, 'utf16le');
  const variables = { KINDRED_BACKUP_KEY_FILE: `${keyFile}.txt` };
  expect(await run(noCluster, `restore --repo ${repo} --check`, variables)).toMatchObject({ code: 0 });
});

test('a repository in a folder does not load the S3 library', async () => {
  const hook = `import { registerHooks } from 'node:module';
    registerHooks({ load(url, context, next) { console.error(url); return next(url, context); } });`;
  const { output } = await runCommand(process.execPath, [
    ...['--import', `data:text/javascript,${encodeURIComponent(hook)}`, join(root, 'src/main.ts')],
    ...['restore', '--repo', join(directory, 'none'), '--list'],
  ]);
  expect(output).toContain('open-repository.ts');
  expect(output).not.toContain('@aws-sdk');
});

test('storage that cannot be used is a failure, not a usage error', async () => {
  const { code, json } = await run(address, `backup --repo ${keyFile} --json`);
  expect([code, json()]).toMatchObject([
    1,
    { error: { code: 'FAILED', message: expect.stringContaining('ENOTDIR') } },
  ]);
});

test.each<[string, string, Record<string, string>?]>([
  ['backup', 'exactly one of'],
  ['backup a --repo b', 'exactly one of'],
  ['backup s3://acme/shop', 'put --repo before it'],
  ['backup a --keep 1d', '--keep requires --repo'],
  ['backup --repo a', 'requires a key', {}],
  ['backup --repo a --no-encryption', 'KINDRED_BACKUP_KEY_FILE is set'],
  ['backup --repo a', 'cannot read the key file', { KINDRED_BACKUP_KEY_FILE: `${keyFile}.missing` }],
  ['backup --repo a', 'is not an age key file', { KINDRED_BACKUP_KEY_FILE: import.meta.filename }],
  ['backup --repo a', 'not the key itself', { KINDRED_BACKUP_KEY_FILE: 'AGE-SECRET-KEY-1ABC' }],
  ['backup --repo gs://acme', 'must be a folder or s3://BUCKET/PATH'],
  [
    'backup --repo s3://acme',
    'AWS_ENDPOINT_URL must be a URL',
    { ...environment, AWS_ENDPOINT_URL: 'localhost:1' },
  ],
  ['backup --repo a --every 60', 'must be a number with a unit'],
  ['backup --repo a --every 5ms', 'must be at least 1s'],
  ['backup --repo a --metrics-port 7900', '--metrics-port requires --every'],
  ['backup --repo a --every 1h --metrics-port 70000', 'must be a port'],
  ['restore', 'directory, or --repo'],
  ['restore a --repo b', 'not both'],
  ['restore a --list', '--list requires --repo'],
  ['restore a --at 2027-03-02T09:00Z', '--at requires --repo'],
  ['restore --repo a --at 2027-03-02T09:00', 'with a time zone'],
  ['restore --repo a --at 2027-02-30T09:00Z', 'with a time zone'],
  ['restore --repo a', 'has no backups'],
])('rejects "%s": %s', async (line, message, variables) => {
  expect(await run(noCluster, line, variables)).toMatchObject({
    code: 2,
    err: expect.stringContaining(message),
  });
});
