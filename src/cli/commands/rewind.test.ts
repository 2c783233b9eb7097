// @module-tag gate

/** Runs `kindred rewind` against a real node. `test/simulation/scenarios/rewind*.test.ts` cover the kinds of keys, races and kills. */

import { mkdtempSync, readdirSync, rmSync, truncateSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from 'vitest';
import {
  type LocalNode,
  type LocalNodes,
  startLocalNodes,
} from '../../../test/support/clusters/local-nodes.ts';
import { runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import { systemEnv } from '../../env/system-env.ts';
import { BlindWrite } from '../../gen/kindred/v1/types.ts';

const files = mkdtempSync(join(tmpdir(), 'kindred-rewind-'));
const backup = join(files, 'backup');
let cluster: LocalNodes;
let node: LocalNode;

const kindred = (line: string, options?: Parameters<typeof runCommandLine>[2]) =>
  runCommandLine(node.address, line.split(' '), options);
const rewind = (line: string, options?: Parameters<typeof runCommandLine>[2]) =>
  kindred(`rewind ${backup} ${line}`, options);
const withoutTime = (text: string): string[] =>
  text
    .replace(/ \(backup from .*\)/, '')
    .trim()
    .split('\n')
    .sort();

async function succeed(...lines: readonly string[]): Promise<void> {
  for (const line of lines) {
    const { code, err } = await kindred(line);
    expect(code, err).toBe(0);
  }
}

async function valueOfKey(line: string): Promise<string> {
  return (await kindred(`get ${line}`)).out.trim();
}

function putMany(bucket: string, value: string): Promise<unknown> {
  const keys = Array.from({ length: 100 }, (_, number) => ({ bucket, key: Buffer.from(`k${number}`) }));
  return Promise.all(
    keys.map((key) => node.clients.keyValue.put({ key, value: { data: Buffer.from(value) } })),
  );
}

beforeAll(async () => {
  const env = systemEnv();
  // The node keeps the right time while a test changes the clock of the command.
  const { now } = Date;
  const clock = { ...env.clock, wallMicros: () => now() * 1_000 };
  cluster = await startLocalNodes(1, { cluster: { partitions: 8 } }, { ...env, clock });
  node = cluster.nodes[0] as LocalNode;
  for (const name of ['carts', 'groups', 'many', 'gone', 'tight'])
    await node.clients.cluster.createBucket({ name });
  await node.clients.cluster.createBucket({ name: 'locks', settings: { conflict_policy: 'linearizable' } });
  await succeed(
    ...['u/1', 'u/10', 'u/2', 'other'].map((key) => `put ${key} good -b carts`),
    ...['--group a', '--group b'].map((group) => `put k good -b groups ${group}`),
    'put leader ann -b locks --ttl 1h',
    'put long 0123456789 -b tight',
    'put short 0 -b tight',
  );
  await putMany('many', 'good');
  await succeed(`backup ${backup}`);
});

afterAll(async () => {
  await cluster.stop();
  rmSync(files, { recursive: true });
});

test('a dry run lists the changes and prints the command that makes them', async () => {
  await succeed('delete u/1 -b carts', ...['u/2', 'u/3', 'other'].map((key) => `put ${key} bad -b carts`));
  const planned = await rewind('-b carts --prefix u/ --delete-new --dry-run');
  expect(withoutTime(planned.out)).toEqual([
    'carts: 1 to create, 1 to replace, 1 to delete, 1 unchanged',
    'would create "u/1"',
    'would delete "u/3"',
    'would replace "u/2"',
  ]);
  expect(await valueOfKey('u/2 -b carts')).toBe('bad');

  const done = await kindred(planned.err.trim().replace('To make these changes: kindred ', ''));
  expect([done.code, ...withoutTime(done.out)]).toEqual([
    0,
    'carts: 1 created, 1 replaced, 1 deleted, 1 unchanged',
  ]);
  const values = await Promise.all(
    ['u/1', 'u/2', 'u/3', 'other'].map((key) => valueOfKey(`${key} -b carts`)),
  );
  expect(values).toEqual(['good', 'good', '', 'bad']);
});

test('--only selects one key, and not those that start with it', async () => {
  await succeed(...['u/1', 'u/10', 'u/11'].map((key) => `put ${key} bad -b carts`));
  const { json } = await rewind('-b carts --only 752f31 --hex --delete-new --confirm carts --json');
  expect(json()).toMatchObject({ bucket: 'carts', dryRun: false, done: true, replaced: 1, deleted: 0 });
  const values = await Promise.all(['u/1', 'u/10', 'u/11'].map((key) => valueOfKey(`${key} -b carts`)));
  expect(values).toEqual(['good', 'bad', 'bad']);
});

test('--group selects a group, and a whole bucket includes all groups', async () => {
  await succeed(...['a', 'b', 'c'].map((group) => `put k bad -b groups --group ${group}`));
  expect((await rewind('-b groups --prefix k --dry-run')).err).toContain('For keys in a group, add --group');
  await succeed(`rewind ${backup} -b groups --group a --delete-new --confirm groups`);
  expect(withoutTime((await rewind('-b groups --delete-new --dry-run')).out)).toEqual([
    'groups: 1 to replace, 1 to delete, 1 unchanged',
    'would delete "c" "k"',
    'would replace "b" "k"',
  ]);
});

test("a rewind uses the cluster's time", async () => {
  await succeed('put session good -b gone --ttl 1h', 'put changed good -b gone --ttl 1h');
  const saved = join(files, 'sessions');
  await succeed(`backup ${saved}`, 'put changed bad -b gone');
  const clock = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 7_200_000);
  const { out } = await kindred(`rewind ${saved} -b gone --delete-new --confirm gone`).finally(() =>
    clock.mockRestore(),
  );
  expect(withoutTime(out)).toEqual(['gone: 1 replaced, 1 unchanged']);
});

test('a possible lock is reported', async () => {
  await succeed('put leader bob -b locks --ttl 1h');
  const { code, out, err } = await rewind('-b locks --confirm locks');
  expect(err).toMatch(/kindred restore .* --bucket locks .*--into NAME/);
  expect([code, ...withoutTime(out)]).toEqual([
    0,
    'locks: 0 unchanged, 1 skipped',
    'skipped "leader": it has a TTL, so it may be a lock',
  ]);
});

test('a key that the bucket rejects fails the command, but does not stop it', async () => {
  await succeed('delete long -b tight', 'delete short -b tight');
  await node.clients.cluster.updateBucket({ name: 'tight', settings: { value_bytes_max: '5' } });
  const { code, out } = await rewind('-b tight --confirm tight');
  expect(code).toBe(1);
  expect(withoutTime(out)).toEqual([
    expect.stringMatching(/^failed "long": .*limit/),
    'tight: 1 created, 0 unchanged, 1 failed',
  ]);
});

test('a CRDT that is over a limit keeps its live value', async () => {
  const small = await startLocalNodes(1, { cluster: { partitions: 8 }, data_types: { members_max: 3 } });
  onTestFinished(() => small.stop());
  const { address, clients } = small.nodes[0] as LocalNode;
  const key = { bucket: 'sets', key: Buffer.from('tags') };
  const add = (...members: string[]) => ({
    key,
    changes: [{ change: { $case: 'set' as const, value: { add: members.map((one) => Buffer.from(one)) } } }],
  });
  for (const { cluster } of [node.clients, clients]) await cluster.createBucket({ name: 'sets' });
  await node.clients.keyValue.update(add('a', 'b', 'c', 'd'));
  const saved = join(files, 'sets');
  await succeed(`backup ${saved}`);
  await clients.keyValue.update(add('live'));
  const { versions } = await clients.keyValue.get({ key });

  for (const mode of [['--dry-run'], ['--confirm', 'sets']]) {
    const { code, out } = await runCommandLine(address, ['rewind', saved, '-b', 'sets', ...mode]);
    expect([code, out]).toEqual([1, expect.stringMatching(/failed "tags": .*Raise data_types.members_max/)]);
  }
  expect((await clients.keyValue.get({ key })).versions).toEqual(versions);
});

test('a key that does not fit in one request is still rewound in a single write', async () => {
  const { keyValue } = node.clients;
  await node.clients.cluster.createBucket({ name: 'large' });
  const key = { bucket: 'large', key: Buffer.from('k') };
  const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;
  for (const fill of [1, 2, 3, 4, 5, 6])
    await keyValue.put({ key, causality, value: { data: Buffer.alloc(900_000, fill) } });
  const saved = join(files, 'large');
  await succeed(`backup ${saved}`);
  await keyValue.put({ key, value: { data: Buffer.from('live') } });

  await node.clients.cluster.updateBucket({
    name: 'large',
    settings: { siblings_max: '5', siblings_warn: '2' },
  });
  for (const mode of ['--dry-run', '--confirm large'])
    expect(await kindred(`rewind ${saved} -b large ${mode}`)).toMatchObject({
      code: 1,
      out: expect.stringContaining("Raise the bucket's siblings_max"),
    });
  await node.clients.cluster.updateBucket({ name: 'large', settings: { siblings_max: '6' } });
  await succeed(`rewind ${saved} -b large --dry-run`);
  expect(await valueOfKey('k -b large')).toBe('live');

  const { out, err } = await kindred(`rewind ${saved} -b large --confirm large`);
  expect([withoutTime(out), err]).toEqual([['large: 1 replaced, 0 unchanged'], '']);
  await succeed('bucket delete large --confirm large');
});

test('a rewind needs the permissions to write and to delete, and a dry run needs neither', async () => {
  const guarded = await startLocalNodes(1, { cluster: { partitions: 8 } });
  onTestFinished(() => guarded.stop());
  const run = (line: string) => runCommandLine(guarded.node('n1').address, line.split(' '));
  const saved = join(files, 'guarded');
  for (const line of ['put k good', 'put n plain', `backup ${saved}`]) await run(line);
  for (const line of ['put k bad', 'delete n', 'update n --count 1', 'put new bad']) await run(line);
  const tokenOf = async (name: string, verbs: string): Promise<string> => {
    await run(`access role ${name} --allow ${verbs}:*`);
    await run(`access identity ${name} --role ${name}`);
    return `--token ${(await run(`token create ${name}`)).out.trim()}`;
  };
  const [reader, writer] = [await tokenOf('reader', 'read'), await tokenOf('writer', 'read,write')];
  const editor = await tokenOf('editor', 'read,write,delete');
  const cleaner = await tokenOf('cleaner', 'read,delete');
  expect((await run(`access mode enforce ${await tokenOf('boss', 'administer')}`)).code).toBe(0);

  expect(await run(`rewind ${saved} --delete-new --dry-run ${reader}`)).toMatchObject({
    code: 0,
    out: expect.stringContaining('2 to replace, 1 to delete'),
    err: expect.stringContaining('write:default'),
  });
  expect((await run(`rewind ${saved} --only k --confirm default ${reader}`)).code).toBe(1);
  expect((await run(`rewind ${saved} --only k --confirm default ${editor}`)).code).toBe(0);
  expect((await run(`get k ${reader}`)).out.trim()).toBe('good');
  expect(await run(`rewind ${saved} --only n --confirm default ${writer}`)).toMatchObject({
    code: 1,
    err: expect.stringContaining('delete:default'),
  });
  expect(await run(`rewind ${saved} --only n --confirm default ${cleaner}`)).toMatchObject({
    code: 1,
    err: expect.stringContaining('write:default'),
  });
  expect((await run(`get n ${reader}`)).out).toContain('1');
});

test('Ctrl-C finishes the keys in progress, and prints the command that does the rest', async () => {
  await putMany('many', 'bad');
  const release = node.engine.hold();
  const write = node.engine.write.bind(node.engine);
  const listeners = process.listenerCount('SIGINT');
  node.engine.write = (...call) => {
    // The node may write in the background before the command catches Ctrl-C.
    if (process.listenerCount('SIGINT') === listeners) return write(...call);
    node.engine.write = write;
    process.emit('SIGINT');
    release();
    return write(...call);
  };
  const { code, out, err } = await rewind('-b many --confirm many');
  expect(code).toBe(1);
  const replaced = Number(/(\d+) replaced/.exec(out)?.[1] ?? 0);
  expect(replaced).toBeLessThan(100);
  const rest = await kindred(
    `${err.trim().replace('interrupted. To finish the rewind: kindred ', '')} --json`,
  );
  expect(rest.json()).toMatchObject({ done: true, replaced: 100 - replaced, unchanged: replaced });
});

test('a repository is a source too, and --at selects one of its backups', async () => {
  const repo = `--repo ${join(files, 'repo')}`;
  await succeed('put k first', `backup ${repo} --no-encryption`);
  const between = new Date().toISOString();
  await succeed('put k second', `backup ${repo} --no-encryption`, 'put k third');
  await succeed(`rewind ${repo} --confirm default`);
  expect(await valueOfKey('k')).toBe('second');
  await succeed(`rewind ${repo} --at ${between} --confirm default`);
  expect(await valueOfKey('k')).toBe('first');
});

test.for([
  ['-b carts', 'add --dry-run. To confirm, add --confirm carts'],
  ['--confirm carts', 'add --confirm default'],
  ['-b carts --prefix  --confirm carts', '--prefix is empty'],
  ['-b carts --only  --confirm carts', '--only is empty'],
  ['-b carts --key u/1 --confirm carts', 'use --only u/1'],
  ['-b carts --missing-only --delete-new --confirm carts', 'cannot be used with'],
  ['-b carts --only u/1 --only u/2 --confirm carts', 'takes only one value'],
  ['-b carts --prefix a --prefix b --confirm carts', 'takes only one value'],
  ['-b later --dry-run', 'the backup has no bucket later'],
] as const)('"%s" is rejected', async ([line, message]) => {
  expect(await rewind(line)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
});

test('a deleted bucket needs a restore', async () => {
  await succeed('bucket delete gone --confirm gone');
  expect(await rewind('-b gone --confirm gone')).toMatchObject({
    code: 2,
    err: expect.stringContaining(`To bring it back: kindred restore ${backup} --bucket gone`),
  });
});

test('a truncated backup deletes nothing', async () => {
  const damaged = join(files, 'damaged');
  await succeed(`backup ${damaged}`);
  truncateSync(join(damaged, readdirSync(damaged).find((name) => name.startsWith('many')) as string), 100);
  const result = await kindred(`rewind ${damaged} -b many --delete-new --confirm many`);
  expect(result).toMatchObject({ code: 2, err: expect.stringContaining('the backup is corrupt') });
  expect((await kindred('count -b many')).out).toBe('100\n');
});
