// @module-tag gate

/**
 * Runs `kindred history`, `get --at`, `revert` and the writes that return values against a real node that enforces access control.
 * `test/simulation/scenarios/revert.test.ts` covers the bucket types, races and limits.
 */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import {
  type LocalNode,
  type LocalNodes,
  startLocalNodes,
} from '../../../test/support/clusters/local-nodes.ts';
import {
  type CommandOptions,
  type CommandResult,
  runCommandLine,
} from '../../../test/support/fakes/scripted-node.ts';

const files = mkdtempSync(join(tmpdir(), 'kindred-revert-'));
const auditLog = join(files, 'audit.log');
const tokens: Record<string, string> = {};
let cluster: LocalNodes;

/** Runs a command as `ops`, or as the identity before a colon. */
function kindred(line: string, options?: CommandOptions): Promise<CommandResult> {
  const [, identity = 'ops', words = ''] = /^(?:(\w+): )?(.*)$/s.exec(line) ?? [];
  const token = tokens[identity];
  const environment = token === undefined ? {} : { KINDRED_TOKEN: token };
  return runCommandLine((cluster.nodes[0] as LocalNode).address, words.split(' '), {
    ...options,
    environment,
  });
}

/** Returns the output of the last command, with placeholders for times and versions. */
async function succeed(...lines: readonly string[]): Promise<string> {
  let output = '';
  for (const line of lines) {
    const { code, out, err } = await kindred(line);
    expect(code, err).toBe(0);
    output = out;
  }
  return output.replace(/\d{4}-[\d-]+T[\d:.]+Z/g, 'TIME').replace(/\b[0-9a-f]{14}:\d+:\d+/g, 'VERSION');
}

async function entries(key: string): Promise<{ version: string; writtenAt: string; author: string }[]> {
  return (await kindred(`history ${key} --json`)).json()['entries'] as never;
}

beforeAll(async () => {
  const settings = {
    buckets: [{ name: 'default', history: 4 }, { name: 'plain' }],
    cluster: { partitions: 8 },
  };
  cluster = await startLocalNodes(1, { ...settings, access: { audit_log: auditLog, audit_writes: true } });
  await succeed('access role team --allow read,write:default/team/ --allow delete:default/team/tmp/');
  for (const [name, role] of Object.entries({ ops: 'admin', ann: 'team', bot: 'team' })) {
    await succeed(`access identity ${name} --role ${role}`);
    tokens[name] = (await kindred(`token create ${name}`)).out.trim();
  }
  await succeed('access mode enforce');
});
afterAll(async () => {
  await cluster.stop();
  rmSync(files, { recursive: true });
});

test('history shows who wrote what, and no value can control the terminal or forge a line', async () => {
  await succeed('ann: put team/a one\ntwo\n', 'bot: put team/a one\n\u001b[2Jthree\n', 'delete team/a');
  expect((await succeed('history team/a')).replace(/ +/g, ' ')).toBe(
    'time author version value\nTIME ops VERSION * (deleted)\n' +
      'TIME bot VERSION "one\\n\\u001b[2Jthree\\n"\nTIME ann VERSION "one\\ntwo\\n"\n',
  );
  expect(await succeed('history team/a --diff --limit 2')).toBe(
    'TIME  ops  VERSION\n(deleted)\n-one\n-\\u001b[2Jthree\n\nTIME  bot  VERSION\n one\n-two\n+\\u001b[2Jthree\n\n',
  );
  await succeed('put team/a 4', 'put team/a 5');
  expect((await kindred('history team/a')).err).toMatch(/^The history reaches back to .*limits the number/);
  expect((await kindred('history team/a --json')).json()).toMatchObject({ cut: 'count' });
  expect((await kindred('ann: history other')).err).toContain('ann lacks the permission read:default');
  expect((await kindred('history k -b plain')).err).toContain('kindred bucket update plain --set history=20');
});

test('get --at takes a version, a time or an age', async () => {
  await succeed('put b first', 'put b second');
  const [, first] = await entries('b');
  for (const point of [first?.version, first?.writtenAt])
    expect(await succeed(`get b --at ${point}`)).toBe('first');
  expect(await kindred('get b --at 1h')).toMatchObject({ code: 4, out: '' });
  expect((await kindred('get b --at 30d')).err).toMatch(
    /^error: --at: the history of this key reaches back to /,
  );
  for (const point of ['yesterday', '2027-03-02T09:00', '2027-02-30T09:00Z', '09:41', '10min'])
    expect(await kindred(`get b --at ${point}`)).toMatchObject({
      code: 2,
      err: expect.stringContaining('time zone'),
    });
});

test('a revert is a write of its caller, which the audit log records and a request ID applies once', async () => {
  await succeed('put team/c good', 'put team/c bad');
  expect(await succeed('ann: revert team/c --dry-run')).toBe('would restore "good" from TIME\n');
  const line = `ann: revert team/c --request-id ${'ab'.repeat(16)}`;
  expect(await succeed(line, line)).toBe('restored "good" from TIME\n');
  expect((await entries('team/c')).map(({ author }) => author)).toEqual(['ann', 'ops', 'ops']);
  await expect
    .poll(() =>
      readFileSync(auditLog, 'utf8')
        .split('\n')
        .filter((text) => text.includes('"Revert"'))
        .map((text) => JSON.parse(text)),
    )
    .toMatchObject([{ event: 'write', identity: 'ann', key: 'team/c', outcome: 'applied' }]);
  await succeed('put team/new x');
  expect((await kindred('ann: revert team/new')).err).toContain('ann lacks the permission delete:default');
  expect(await succeed('revert team/new')).toBe('deleted the key, because it had no value at that point\n');
});

test('a revert of a range needs a confirmation, and checks the permission for each key', async () => {
  await succeed('put team/tmp/kept good');
  const [{ writtenAt = '' } = {}] = await entries('team/tmp/kept');
  await succeed('put team/tmp/kept bad', 'put team/tmp/new x', 'put team/tmp2 x');
  const line = `ann: revert --prefix team/tmp --to ${writtenAt}`;
  expect(await kindred(line)).toMatchObject({
    code: 2,
    err: expect.stringContaining('add --confirm default'),
  });
  const preview = await kindred(`${line} --dry-run`);
  expect(preview.out).toMatch(
    /^would restore "team\/tmp\/kept"\nwould delete .*\nwould delete .*\ndefault: 1 to restore, 2 to delete, 0 unchanged/,
  );
  const { code, out } = await kindred(
    `ann: ${/^To make these changes: kindred (.*)/.exec(preview.err)?.[1]}`,
  );
  expect(code).toBe(1);
  expect(out).toMatch(
    /^failed "team\/tmp2": ann lacks the permission delete.*\ndefault: 1 restored, 1 deleted, 0 unchanged, 1 failed/,
  );
  expect(await succeed('get team/tmp/kept')).toBe('good');
  expect((await kindred('ann: revert --prefix tea --to 1m --dry-run')).err).toContain(
    'lacks the permission read',
  );
});

test("--author undoes only that identity's writes, within the caller's quota", async () => {
  await succeed('ann: put team/d/1 good', 'bot: put team/d/1 bad', 'bot: put team/d/1 worse');
  await succeed('bot: put team/d/2 bad', 'ann: put team/d/2 fixed', 'ann: put team/d/3 good');
  for (let number = 4; number < 12; number++)
    await succeed(`ann: put team/d/${number} good`, `bot: put team/d/${number} bad`);
  await succeed('access identity ann --operations-per-second 5');
  expect(await succeed('ann: revert --prefix team/d/ --to 1h --author bot --confirm default')).toBe(
    'changed since "team/d/2": the revert keeps its latest write\ndefault: 9 restored, 1 unchanged, 1 changed since (as of TIME)\n',
  );
  expect(await succeed('get team/d/1')).toBe('good');
});

test.for([
  ['revert', 'specify what to revert'],
  ['revert --prefix p', '--to is required for a range'],
  ['revert --prefix  --to 1m', '--prefix is empty'],
  ['revert k --deletions-only', '--deletions-only applies to a range'],
  ['revert --prefix p --to 17 --dry-run', 'must be a time with a time zone'],
  ['delete --prefix p --purge', '--purge applies to a single key'],
])('rejects "%s"', async ([line = '', message = '']) => {
  expect(await kindred(line)).toMatchObject({ code: 2, err: expect.stringContaining(message) });
});

test('writes print what they found, and a purge erases the history', async () => {
  expect(await kindred('put e secret --return-previous')).toMatchObject({
    code: 0,
    out: '',
    err: 'absent: the key had no value\n',
  });
  expect(await succeed('put e 2 --return-previous')).toBe('secret');
  expect(await succeed('touch e --ttl 1h --return-value')).toBe('2');
  expect((await kindred('delete e --purge --return-previous --json')).json()).toMatchObject({
    existed: true,
    previous: { versions: [{ value: { text: '2' } }] },
  });
  expect((await kindred('history e --json')).json()).toMatchObject({
    entries: [{ deleted: true }],
    cut: 'purge',
  });
  expect((await kindred('delete e')).err).toBe('the key was already absent\n');
});
