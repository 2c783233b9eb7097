/**
 * `kindred dev --regions` and its prompt, on real processes with TLS. The tests share one cluster, and each builds on the one before.
 *
 * @module-tag slow
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { PlaygroundCluster } from '../support/clusters/playground-cluster.ts';

const patiently = { interval: 200 };
let cluster: PlaygroundCluster;

beforeAll(async () => {
  cluster = await PlaygroundCluster.startWith([
    '--regions',
    'eu,us',
    '--nodes',
    '1',
    '--delay',
    '20ms',
    '--secure',
  ]);
});

afterAll(() => cluster.stop());

/** Returns a command's output without the nodes' logs. Commands run in order, so the error of a second command marks the end. */
async function run(command: string): Promise<string> {
  const output = await cluster.type(`${command}\nkill end`, /there is no node end/);
  return output
    .split('\n')
    .slice(0, -1)
    .filter((line) => !/^n\d+ +\|/.test(line))
    .join('\n');
}

/** Returns how long a write through `node` takes that needs the other region. */
async function remoteWriteMs(node: string): Promise<number> {
  let elapsedMs = 0;
  const write = async (): Promise<string> => {
    const startedMs = performance.now();
    const output = await run(`via ${node} put timed value --level each-quorum`);
    elapsedMs = performance.now() - startedMs;
    return output;
  };
  await expect.poll(write, patiently).not.toMatch(/error/);
  return elapsedMs;
}

test("lists each region's endpoints, and copies the default bucket to all regions", async () => {
  const banner = cluster.prompt.lines.join('\n');
  expect(banner).toContain(`  eu  127.0.0.1:${cluster.portBase}\n  us  127.0.0.1:${cluster.portBase + 1}\n`);
  expect(banner).toContain('A round trip between regions takes 20ms');
  expect(await run('buckets')).toMatch(/eu=1,us=1.*local-quorum/);
});

test.each([
  ['cut ap', 'there is no node or region ap: the nodes are n1, n2, and the regions are eu, us'],
  ['cut us n1', 'cut takes a list of nodes, one region to isolate, or two regions to separate'],
  ['add ap', 'there is no region ap: the regions are eu, us'],
  ['delay 80', 'must be a number with a unit'],
  ['delay 1m', 'must be at most 2000ms'],
  ['via us', 'via takes a node or a region and a client command'],
  ['via ap get cart', 'there is no node or region ap'],
])('rejects %s', async (command, error) => {
  expect(await run(command)).toContain(error);
});

test('both regions take writes during a cut, and have them all after the barrier', async () => {
  expect(await run('cut eu us')).toContain('eu cannot reach us');
  await expect.poll(() => run('via eu put cart pears'), patiently).not.toMatch(/error/);
  await expect.poll(() => run('via us put cart plums'), patiently).not.toMatch(/error/);
  await expect.poll(() => run('via us get cart'), patiently).toBe('plums');
  await run('heal');
  await expect.poll(() => run('region wait us'), patiently).not.toMatch(/error/);
  expect(await run('via us get cart')).toMatch(/pears[\s\S]*plums|plums[\s\S]*pears/);
});

test("a new node shares its region's delay and cuts", async () => {
  await cluster.type('replace n2', /n3 holds \d+ % of the keys/);
  await run('delay 400ms');
  expect(await remoteWriteMs('n1')).toBeGreaterThanOrEqual(400);
  expect(await remoteWriteMs('us')).toBeGreaterThanOrEqual(400);
  await run('delay 0');
  await cluster.type('add us', /n4 holds \d+ % of the keys/);
  await run('cut us');
  await expect.poll(() => run('via n4 put note hello'), patiently).not.toMatch(/error/);
  await expect.poll(() => run('via n3 get note'), patiently).toBe('hello');
  expect(await run('via eu get note')).not.toContain('hello');
});

test('remembers the regions, their nodes and the delay flag', async () => {
  await cluster.restart(['--nodes', '1']);
  expect(await run('status')).toMatch(/n1 +eu +ready.*\nn3 +us +ready.*\nn4 +us +ready.*\n.* takes 20ms$/);
  await expect.poll(() => run('via eu get note'), patiently).toBe('hello');
  await run('delay 400ms');
  expect(await remoteWriteMs('n4')).toBeGreaterThanOrEqual(400);
});
