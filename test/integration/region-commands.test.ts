/**
 * Commands in a cluster with regions. The tests run in order, and the last ones stop the nodes of `eu` one by one. The simulated
 * scenarios check the protocols behind the commands.
 *
 * @module-tag slow
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { type CommandResult, runCommandLine } from '../support/fakes/scripted-node.ts';

const local = { read_level: 'local-quorum', write_level: 'local-quorum' };
const buckets = [
  { name: 'default', copies: { eu: 3, us: 2 }, ...local },
  { name: 'patients', copies: { eu: 3 }, ...local },
  { name: 'locks', copies: { us: 2 }, conflict_policy: 'linearizable' },
];
let cluster: LocalNodes;

beforeAll(async () => {
  const settings = { cluster: { id: 'local', partitions: 8 }, buckets, http: { api: true } };
  cluster = await startLocalNodes({ eu: 3, us: 2, ap: 1 }, settings);
});

afterAll(() => cluster?.stop());

function kindred(line: string, via = 'us1'): Promise<CommandResult> {
  return runCommandLine(cluster.node(via).address, line.split(' '), { columns: 200 });
}

/** Runs a command that must succeed, and returns its output. */
async function output(line: string, via?: string): Promise<string> {
  const { code, out, err } = await kindred(`${line} --timeout 60s`, via);
  expect(code, err).toBe(0);
  return out;
}

test('region wait reports what the barrier has proven', async () => {
  expect(await kindred('region wait us', 'eu2')).toMatchObject({
    code: 0,
    out: 'us has every write that was acknowledged before the barrier started; buckets without copies in us: patients\n',
    err: '',
  });
  // A new cluster can need several maps to list all of its voting stores, and each new map restarts a barrier.
  await expect
    .poll(async () => JSON.parse(await output('region wait us --json')))
    .toMatchObject({
      region: 'us',
      done: true,
      error: null,
      counters: { members_total: 6, members_drained: 6, nodes_total: 2, nodes_synced: 2, restarts: 0 },
    });
});

test.each([
  ['mars', 'unknown region "mars"; the regions are ap, eu, us'],
  ['us --without e9', '--without: "e9" is not a member'],
  ['us --without eu1 --without eu2', "skipping eu1, eu2 would skip a majority of one region's replicas"],
  ['us --timeout 5', 'must be a number with a unit'],
])('region wait %s is rejected', async (args, problem) => {
  const { code, err } = await kindred(`region wait ${args}`);
  expect(code).not.toBe(0);
  expect(err.replace(/\s+/g, ' ')).toContain(problem);
});

test('the lag appears in the status and the health', async () => {
  const status = await output('status', 'eu1');
  expect(status).toMatch(/region +nodes up +lag from ap +lag from eu +lag from us +tombstones\n/);
  expect(status).toMatch(/\nus +2 of 2 +- +\d[\dms ]*s +\d/);
  const { nodes } = JSON.parse(await output('status --json', 'eu1'));
  const lags = [{ from: 'eu', lagMs: expect.any(Number) }, {}];
  expect(nodes[4]).toMatchObject({ id: 'us1', region: 'us', lags });
  const { members } = await cluster.node('eu1').clients.diagnostic.getClusterHealth({ nodeIds: ['eu1'] });
  expect(members[0]?.regionStatus).toMatchObject({ region: 'eu', ready: true });
});

test('an export and a range deletion cover the local writes of every region', async () => {
  await Promise.all([output('put d/1 v', 'eu1'), output('put d/2 v', 'us1')]);
  expect(await output('export --format csv --prefix d/', 'eu1')).toContain('d/2,v');
  await output('export locks --format csv', 'eu1');
  expect(await output('delete --prefix d/', 'eu2')).toBe('2 keys deleted\n');
  expect(await output('count --prefix d/', 'us2')).toBe('0\n');
});

test('a region gains the copies of a bucket, and a bucket with copies is created and deleted', async () => {
  const plan = await output('cluster plan --copies patients:eu=3,us=2 --level local-quorum');
  await output(`cluster apply ${/^plan (\w+)/.exec(plan)?.[1]} --watch`);
  await output('bucket create fresh --copies eu=1,us=2 --level local-quorum');
  await output('bucket delete fresh --confirm fresh');
});

test('region wait names an unreachable member, and can time out, be canceled or skip the member', async () => {
  await cluster.node('eu3').stop();
  const listeners = process.listenerCount('SIGINT');
  const canceled = kindred('region wait us');
  await expect.poll(() => process.listenerCount('SIGINT')).toBeGreaterThan(listeners);
  process.emit('SIGINT');
  expect(await canceled).toMatchObject({ code: 1, out: '', err: expect.stringContaining('canceled') });

  const [failed, timedOut] = await Promise.all([
    kindred('region wait us'),
    kindred('region wait us --timeout 1s --json'),
  ]);
  expect(failed.code).toBe(1);
  expect(failed.err).toMatch(
    /us may lack acknowledged writes: eu3 is unreachable from .*\n.*region wait us --without eu3/,
  );
  expect(JSON.parse(timedOut.out)).toMatchObject({
    done: false,
    error: expect.stringMatching(/^timed out: /),
  });
  expect(await output('region wait us --without eu3')).toContain('every write at a quorum level');

  await cluster.node('eu2').stop();
  const endpoint = `--endpoint ${cluster.node('us1').address}`;
  const { err } = await kindred(`region wait us --without eu3 ${endpoint}`);
  expect(err).toMatch(/eu2 is unreachable from .*, and can't be skipped/);
  expect(err).toContain('what to do: bring back eu2 and retry, or fail over');
  expect(err).toContain(`kindred status ${endpoint}`);
  expect(err).not.toContain('--without');
});

test('while a region is down, errors name it, and a read can fall back to a local level', async () => {
  await cluster.node('eu1').stop();
  await output('put k v');
  const url = `${cluster.node('us1').httpOrigin}/v1/buckets/default/keys/k?level=each-quorum`;
  const response = await fetch(url, { method: 'PUT', body: 'v' });
  expect(await response.json()).toMatchObject({ status: 503, outcome: 'not_applied', region: 'eu' });
  expect((await kindred('get k --level each-quorum')).err).toContain('To work without region eu');
  const read = await output('get k --level each-quorum --fallback quorum,local-quorum --json');
  expect(JSON.parse(read).report).toMatchObject({ level: 'LOCAL_QUORUM', region: 'us' });
});

test('while a region is down, local counts, exports, backups and range deletions work', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'kindred-backup-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  for (const key of ['r/1', 'r/2']) await output(`put ${key} v`);
  expect(await output('count --prefix r/', 'us2')).toBe('2\n');
  expect(await output('export --local --format csv --prefix r/')).toContain('r/1,v');
  await output(`backup ${directory} --local`);
  expect(await output('delete --prefix r/ --local', 'us2')).toBe('2 keys deleted\n');
});
