import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Config } from '../config/config.ts';
import { loadConfig } from '../server/server-settings.ts';
import { lockDirectory } from '../storage/data-directory/directory-lock.ts';
import { exitCodeOf } from '../toolkit/exit-code.ts';
import { requireOwnDirectory } from './host-directory.ts';
import { planHostNodes } from './host-plan.ts';
import { automaticShards, requireStoredShards, storeShards } from './shard-count.ts';

const terminal = { environment: {}, outIsTerminal: false };

/** Creates a directory. An entry is either `ID.shards=COUNT` or the subdirectory of a store. */
function disk(entries: string): string {
  const path = mkdtempSync(join(tmpdir(), 'kindred-host-directory-'));
  onTestFinished(() => rmSync(path, { recursive: true, force: true }));
  for (const entry of entries.split(' ').filter(Boolean)) {
    const [name, count] = entry.split('=') as [string, string?];
    if (count === undefined) mkdirSync(join(path, name, 'lsm'), { recursive: true });
    else writeFileSync(join(path, name), count);
  }
  return path;
}

function configOf(data: string, shards: number): Config {
  const member = [`a@10.0.0.1#${shards}`, 'n2@10.0.0.2'];
  return loadConfig({ node: 'a', data, member, set: [] }, terminal).config;
}

/** Returns the exit code and the message of a failed check. */
async function outcomeOf(check: () => unknown): Promise<string> {
  try {
    await check();
    return 'starts';
  } catch (error) {
    return `${exitCodeOf(error as Error)}: ${(error as Error).message}`;
  }
}

test.each([
  ['an empty disk', 2, '', /^starts/],
  ['its own disk', 2, 'a.shards=2 a-0 a-1', /^starts/],
  ['a disk that has lost one shard', 2, 'a.shards=2 a-1', /^starts/],
  ['a disk that it already shares', 2, 'a.shards=2 a-0 a-1 b.shards=2 b-0 b-1', /^starts/],
  ['quarantined stores', 2, 'a.shards=2 a-0.outdated-1 a-1.outdated-1', /^starts/],
  ['the disk of a machine that never stored anything', 2, 'b.shards=2', /^starts/],
  ["another machine's disk", 2, 'b.shards=2 b-0 b-1', /^3: .* belongs to machine b, .* for machine a,/],
  ["another machine's disk after a failed start", 2, 'a.shards=2 b.shards=2 b-0', /^3: .* machine b,/],
  ["another machine's stores without its file", 2, 'b-0 b-1', /^3: .* node b-0, node b-1,/],
  ['the disk of several nodes', 2, 'n1 n2 n3 n4 n5', /^3: .* node n4, and 1 more,/],
  ["a node's disk", 2, '.', /^2: .* written with no shards/s],
  ['a disk of more shards', 2, 'a.shards=3 a-0', /^2: .* written with 3 shards/s],
  ['a disk of more shards without its file', 2, 'a-0 a-1 a-2', /^2: .* written with at least 3 shards/s],
  ['its own disk with a corrupt file', 2, 'a.shards= a-0 a-1', /^starts/],
  ['its own disk', 1, '. n2', /^starts/],
  ['a store that was moved aside', 1, 'old', /^starts/],
  ["a machine's disk", 1, 'b.shards=2 b-0 b-1', /^3: .* belongs to machine b, .* for node a,/],
  ['the disk of several nodes', 1, 'a n2', /^3: .* belongs to node a, node n2,/],
  ['its former shards without their file', 1, 'a-0 a-1', /^2: .* written with at least 2 shards/s],
])('a member on %s, with %i shards', async (_, shards, entries, expected) => {
  const config = configOf(disk(entries), shards);
  const check = async (): Promise<void> => {
    requireStoredShards(config);
    await requireOwnDirectory(config, async () => false);
  };
  expect(await outcomeOf(check)).toMatch(expected);
});

test.each([
  ['', /^starts/],
  ['n1', /^starts/],
  ['n3 n4', /^3: .* belongs to node n3, node n4, .* for n1, n2,/],
  ['b.shards=2 b-0', /^3: .* belongs to machine b,/],
])('--nodes n1,n2 on a disk with "%s"', async (entries, expected) => {
  const flags = {
    data: disk(entries),
    member: ['n1@10.0.0.1/h', 'n2@10.0.0.1:8400:8500:8600/h'],
    set: ['insecure=true'],
  };
  expect(await outcomeOf(() => planHostNodes(['n1', 'n2'], flags, terminal, async () => false))).toMatch(
    expected,
  );
});

test('--nodes shares a directory with stopped members only if all its nodes are new', async () => {
  const flags = {
    data: disk('n3'),
    member: ['n1@10.0.0.1/h', 'n2@10.0.0.1:8400:8500:8600/h'],
    set: ['insecure=true'],
  };
  const outcomeWith = (...added: string[]): Promise<string> =>
    outcomeOf(() => planHostNodes(['n1', 'n2'], flags, terminal, async ({ node }) => added.includes(node)));
  expect(await outcomeWith('n1', 'n2')).toBe('starts');
  expect(await outcomeWith('n1')).toMatch(/^3: .* start the other member first/);
});

test('a new machine shares a directory with a machine that is running, but not with one that has stopped', async () => {
  const path = disk('b.shards=2 b-0 b-1');
  const check = (): Promise<void> => requireOwnDirectory(configOf(path, 2), async () => false);
  const lock = await lockDirectory(join(path, 'b-1'));
  const whileRunning = await outcomeOf(check);
  await lock.release();
  expect(whileRunning).toBe('starts');
  // A crash leaves the holder's process ID behind, and another process may have that ID after a reboot.
  writeFileSync(join(path, 'b-1', 'lock-holder'), `${process.pid}\n`);
  expect(await outcomeOf(check)).toMatch(/^3: .* belongs to machine b,/);
});

test('the stores determine the number of shards if its file is lost', () => {
  const path = disk('a-0 a-1 a-2');
  expect(automaticShards(configOf(path, 1), 8)).toBe(3);
  storeShards(configOf(path, 4));
  expect(existsSync(join(path, 'a.shards'))).toBe(false);
  storeShards(configOf(path, 3));
  expect(readFileSync(join(path, 'a.shards'), 'utf8')).toBe('3\n');
});

test("a machine reports a disk that isn't mounted as a storage failure", async () => {
  const link = join(disk(''), 'data');
  symlinkSync(`${link}-unmounted`, link, 'junction');
  expect(await outcomeOf(() => storeShards(configOf(link, 2)))).toMatch(/^3: .* Mount the disk/);
});

test.runIf(existsSync('/dev/full'))('a machine reports a full disk as a storage failure', async () => {
  const path = disk('');
  symlinkSync('/dev/full', join(path, 'a.shards'));
  expect(await outcomeOf(() => storeShards(configOf(path, 2)))).toMatch(/^3: .* Free up disk space/);
});
