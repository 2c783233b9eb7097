/**
 * The Playground's control API, its proxy and the prompt's commands, on real processes. The tests share one cluster, and each leaves
 * it healthy, except for the last two.
 *
 * @module-tag slow
 */

import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import { createServer } from 'node:net';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { busyPorts, planPorts } from '../../src/supervisor/port-plan.ts';
import { PlaygroundCluster } from '../support/clusters/playground-cluster.ts';
import { program } from '../support/clusters/program.ts';

const patiently = { interval: 100 };
const squatter = createServer();
let cluster: PlaygroundCluster;

beforeAll(async () => {
  cluster = await PlaygroundCluster.start((base) =>
    once(squatter.listen(base + 300, '127.0.0.1'), 'listening'),
  );
});

afterAll(async () => {
  squatter.close();
  await cluster.stop();
});

const keyUrl = (key: string): string => `${cluster.url}/v1/buckets/default/keys/${key}`;

/** Waits until each node's view of its peers, such as `n1: n2 up, n3 failed`, matches. */
async function untilViews(...expected: readonly string[]): Promise<void> {
  const views = async (): Promise<string[]> =>
    (await cluster.state()).nodes
      .filter(({ process }) => process === 'ready')
      .map(
        ({ id, peers }) =>
          `${id}: ${peers
            .map((peer) => `${peer.id} ${peer.state}`)
            .sort()
            .join(', ')}`,
      );
  await expect.poll(views, patiently).toEqual(expected);
}

const untilHealthy = (): Promise<void> =>
  untilViews('n1: n2 up, n3 up', 'n2: n1 up, n3 up', 'n3: n1 up, n2 up');

/** Waits for an event after the latest one whose text is `action`. */
async function untilEvent(action: string, report: RegExp): Promise<void> {
  const since = async (): Promise<string | undefined> =>
    (await cluster.state()).events
      .map(({ text }) => text)
      .join('\n')
      .split(action)
      .at(-1);
  await expect.poll(since, patiently).toMatch(report);
}

test('serves the console on another port if its own is taken, with the Playground turned on', async () => {
  expect(new URL(cluster.url).port).not.toBe(String(cluster.portBase + 300));
  expect(await (await fetch(cluster.url)).text()).toContain('<meta name="kindred-playground" content="on">');
  const node = `http://127.0.0.1:${cluster.portBase + 200}`;
  expect(await (await fetch(node)).text()).toContain('<meta name="kindred-playground" content="off">');
  expect((await fetch(`${node}/playground/state`)).status).toBe(404);
});

test('rejects foreign and invalid requests without acting on them', async () => {
  const kill = { kind: 'kill', node: 'n1' };
  expect((await cluster.post(kill, { origin: 'http://example.com' })).status).toBe(403);
  const foreign = await fetch(`${cluster.url}/v1/buckets/default/keys`, {
    headers: { origin: 'http://example.com' },
  });
  expect(await foreign.text()).toContain(`HTTP port, such as ${cluster.portBase + 200}`);
  expect((await cluster.post(kill, { 'content-type': 'text/plain' })).status).toBe(415);
  expect((await cluster.post({ ...kill, padding: 'x'.repeat(5000) })).status).toBe(413);
  expect((await fetch(`${cluster.url}/playground/actions`)).status).toBe(405);
  const request = get(`${cluster.url}/playground/state`, { headers: { host: 'example.com' } });
  const [rebound] = (await once(request, 'response')) as [IncomingMessage];
  expect(rebound.resume().statusCode).toBe(403);
  for (const [action, problem] of [
    [{ kind: 'explode' }, /invalid action: kind/],
    [{ kind: 'load', rate: 1e6 }, /invalid action: rate/],
    [{ kind: 'kill', node: 'n9' }, /there is no node n9/],
    [{ kind: 'resume', node: 'n1' }, /n1 is not paused/],
    [{ kind: 'cut', nodes: ['n1', 'n2', 'n3'] }, /at least one node on each side/],
  ] as const) {
    const response = await cluster.post(action);
    expect([response.status, await response.text()]).toEqual([400, expect.stringMatching(problem)]);
  }
  await cluster.type('load fast', /load takes "off" or up to 500/);
  expect((await cluster.state()).events.filter(({ text }) => text.startsWith('You'))).toEqual([]);
});

test('a node that kindred dev did not start cannot be cut', async () => {
  const args = [program, 'server', '--cluster-id', 'dev', '--engine', 'memory', '--dev-links'];
  await expect(promisify(execFile)(process.execPath, args)).rejects.toThrow(/works only in the nodes/);
});

test('a paused node is suspected, gets hints, and is skipped by the proxy', async () => {
  await untilHealthy();
  await cluster.type('load 20', /sending 20 requests per second/);
  await cluster.type('pause n1', /n1 is paused/);
  await cluster.type('status', /^n1 +paused/);
  await untilEvent('You paused n1', /suspected n1/);
  await untilViews('n2: n1 failed, n3 up', 'n3: n1 failed, n2 up');
  const put = await fetch(keyUrl('greeting'), { method: 'PUT', body: 'hello' });
  expect([put.ok, put.headers.get('kindred-node')]).toEqual([true, 'n2']);
  expect((await fetch(keyUrl('greeting'), { headers: { 'kindred-node': 'n1' } })).status).toBe(503);
  await untilEvent('You paused n1', /stored \d+ hints? for n1/);
  await cluster.type('load off', /the load is off: [1-9]\d* requests succeeded/);
  await cluster.type('resume n1', /n1 has resumed/);
  await untilEvent('You resumed n1', /handed off \d+ hints? to n1/);
  await untilHealthy();
});

test('a cut separates the nodes in both directions, even after a restart, and leads to siblings', async () => {
  await cluster.type('cut n1 n2', /n1, n2 cannot reach n3/);
  await untilViews('n1: n2 up, n3 failed', 'n2: n1 up, n3 failed', 'n3: n1 failed, n2 failed');
  const { key = '' } = await cluster.act({ kind: 'conflict' });
  const read = async (node: string): Promise<unknown> =>
    await (await fetch(`${keyUrl(key)}?level=one`, { headers: { 'kindred-node': node } })).json();
  await expect.poll(() => read('n1'), patiently).toEqual({ items: ['apples', 'pears'] });
  await expect.poll(() => read('n3'), patiently).toEqual({ items: ['apples', 'plums'] });
  await cluster.act({ kind: 'kill', node: 'n3' });
  await cluster.type('start n3', /n3 \| .* waiting for n1/);
  await untilViews('n1: n2 up, n3 failed', 'n2: n1 up, n3 failed');
  await cluster.type('heal', /the network is whole/);
  await untilHealthy();
  await expect.poll(async () => (await fetch(keyUrl(key))).status, patiently).toBe(409);
  await untilEvent('You healed the network', /found 2 siblings/);
});

test('starts the nodes when all of them are down', async () => {
  const nodes = ['n1', 'n2', 'n3'];
  for (const node of nodes) await cluster.act({ kind: 'kill', node });
  const failed = await fetch(keyUrl('greeting'), { method: 'PUT', body: 'lost' });
  expect(await failed.json()).toMatchObject({ status: 503, outcome: 'not_applied' });
  for (const node of nodes) await cluster.act({ kind: 'start', node });
  await untilHealthy();
  expect(await (await fetch(keyUrl('greeting'))).text()).toBe('hello');
});

test('requires the administer permission when the cluster enforces permissions', async () => {
  const tokens = new Map<string, string>();
  await cluster.type('access role reader --allow read:default', /reader/);
  for (const [name, role] of [
    ['ann', 'admin'],
    ['ben', 'reader'],
  ] as const) {
    await cluster.type(`access identity ${name} --role ${role}`, new RegExp(name));
    const output = await cluster.type(`token create ${name}`, /^kindred_[\w-]+$/);
    tokens.set(name, output.split('\n').at(-1) as string);
  }
  await cluster.type(`access mode enforce --token ${tokens.get('ann')}`, /permissions|enforce/i);
  const heal = async (name?: string): Promise<number> =>
    (
      await cluster.post(
        { kind: 'heal' },
        name === undefined ? {} : { authorization: `Bearer ${tokens.get(name)}` },
      )
    ).status;
  await expect.poll(() => heal(), patiently).toBe(403);
  expect([await heal('ben'), await heal('ann')]).toEqual([403, 200]);
  expect(await cluster.state()).toMatchObject({ kind: 'denied' });
});

test('a paused node exits when kindred dev is killed', async () => {
  await cluster.type('pause n2', /n2 is paused/);
  await cluster.prompt.end('SIGKILL');
  await expect.poll(() => busyPorts(planPorts(3, cluster.portBase), '127.0.0.1'), patiently).toEqual([]);
});
