import { ServerError, Status } from 'nice-grpc';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { GetTopologyResponse } from '../../../clients/typescript/src/gen/kindred/v1/topology.ts';
import { FakeNode, found } from '../../../clients/typescript/test/support/fake-node.ts';
import { holdTimers, stopClock } from '../../../test/support/fakes/process-clock.ts';
import { runCommandLine } from '../../../test/support/fakes/scripted-node.ts';

const nodes = new Map<string, FakeNode>();
let unready: string[];
let updated: string[];
/** Runs before a node responds to a probe. */
let onProbe: (region: string) => unknown;
const addresses = (...names: string[]): string => names.map((name) => nodes.get(name)?.address).join(',');
const regionOf = (name: string): string => name.replace(/\d/, '');

beforeAll(async () => {
  for (const name of ['us1', 'eu1', 'eu2', '1', '2']) {
    const region = regionOf(name);
    const node = await FakeNode.start({
      getTopology: async () => {
        await onProbe(region);
        return GetTopologyResponse.fromPartial({
          regionStatus: region === '' ? undefined : { region, ready: !unready.includes(region) },
          topology: { nodes: [...nodes].map(([id, { address }]) => ({ address, datacenter: regionOf(id) })) },
        });
      },
      get: () => found(region),
      update: () => {
        updated.push(name);
        throw new ServerError(Status.UNAVAILABLE, 'connection dropped');
      },
    });
    nodes.set(name, node);
  }
});
beforeEach(() => {
  stopClock();
  unready = [];
  updated = [];
  onProbe = () => {};
});
afterAll(async () => {
  for (const node of nodes.values()) await node[Symbol.asyncDispose]();
});

test('uses the region of the URL or the environment', async () => {
  const all = addresses('us1', 'eu1');
  const environment = { KINDRED_REGION: 'eu' };
  expect((await runCommandLine(`kindred://${all}?region=eu`, ['get', 'k'])).out).toBe('eu');
  expect((await runCommandLine(`kindred://${all}?region=us`, ['get', 'k'], { environment })).out).toBe('eu');
  expect((await runCommandLine(all, ['get', 'k', '-e', all], { environment })).out).toBe('us');
  expect(await runCommandLine(`kindred://${all}?region=ap`, ['get', 'k'])).toMatchObject({
    code: 2,
    err: expect.stringContaining('unknown region "ap" (the regions are eu, us)'),
  });
  expect(await runCommandLine(`kindred://${addresses('us1')}?region=eu`, ['get', 'k'])).toMatchObject({
    code: 1,
    err: expect.stringContaining(`no endpoint in region "eu" is reachable (${addresses('us1')}: us)`),
  });
  expect(await runCommandLine(`kindred://${all}?failover=us`, ['get', 'k'])).toMatchObject({
    code: 2,
    err: expect.stringContaining('failover requires a region'),
  });
});

test('fails over only if asked to, and says so', async () => {
  unready = ['eu'];
  const url = `kindred://${addresses('us1', 'eu1')}?region=eu`;
  expect((await runCommandLine(url, ['get', 'k'])).out).toBe('eu');
  expect(await runCommandLine(`${url}&failover=ap,us`, ['get', 'k'])).toMatchObject({
    out: 'us',
    err: expect.stringContaining('region eu has no ready node, so this command uses region us'),
  });
});

test.for([
  ['region=eu&failover=uss', 'eu', `can't fail over to uss: unknown region "uss"`],
  [
    'region=ue&failover=us',
    'us',
    'unknown region "ue" (the regions are eu, us), so this command uses region us',
  ],
] as const)('points out the misspelled region in %s', async ([query, out, notice]) => {
  expect(await runCommandLine(`kindred://${addresses('us1', 'eu1')}?${query}`, ['get', 'k'])).toMatchObject({
    out,
    err: expect.stringContaining(notice),
  });
});

test('names an invalid query parameter', async () => {
  expect(await runCommandLine(`kindred://${addresses('eu1')}?regoin=eu`, ['get', 'k'])).toMatchObject({
    code: 2,
    err: expect.stringContaining('unknown query parameter "regoin"'),
  });
});

test('a region that hangs does not delay the failover until a long timeout', async () => {
  const hang = Promise.withResolvers<void>();
  const waitForBest = holdTimers(5000);
  onProbe = (region) => (region === 'eu' ? hang.promise : waitForBest.fire());
  const url = `kindred://${addresses('eu1', 'us1')}?region=eu&failover=us`;
  expect((await runCommandLine(url, ['get', 'k', '--timeout', '10m']).finally(hang.resolve)).out).toBe('us');
});

test('reports a rejected token as such, not as an unreachable region', async () => {
  onProbe = () => Promise.reject(new ServerError(Status.UNAUTHENTICATED, 'invalid token'));
  const { out } = await runCommandLine(`kindred://${addresses('eu1')}?region=eu`, ['get', 'k', '--json']);
  expect(JSON.parse(out).error).toMatchObject({ code: 'UNAUTHENTICATED', message: 'invalid token' });
});

test('suggests a failover only to a region that is ready', async () => {
  const url = `kindred://${addresses('us1')}?region=eu`;
  expect((await runCommandLine(url, ['get', 'k'])).err).toContain('add failover=us to the URL');
  unready = ['us'];
  expect((await runCommandLine(`${url}&failover=us`, ['get', 'k'])).err).not.toContain('add failover');
});

test.for([
  { listed: ['eu1', 'us1', 'eu2'], expected: ['eu1', 'eu2'] },
  { listed: ['1', '2'], expected: ['1', '2'] },
])('retries an uncertain CRDT update only within its region: $listed', async ({ listed, expected }) => {
  const { code } = await runCommandLine(addresses(...listed), ['update', 'k', '--count', '1']);
  expect({ code, updated }).toEqual({ code: 3, updated: expected });
});
