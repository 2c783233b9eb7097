import { type CallContext, Status as Code, ServerError } from 'nice-grpc';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { addressee, runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import { ScriptedServer } from '../../../test/support/grpc/scripted-server.ts';
import { DiagnosticServiceDefinition, type GetHotSpotsResponse } from '../../gen/kindred/v1/diagnostic.ts';
import { TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';

/** `spots` are a node's hot spots. Without them, the call fails. */
type BusyNode = { spots?: Partial<GetHotSpotsResponse> | undefined };

const first: BusyNode = {};
const second: BusyNode = {};
const server = new ScriptedServer([TopologyServiceDefinition, DiagnosticServiceDefinition], {
  getTopology: async () => ({ topology: { nodes: [{ id: 'n1' }, { id: 'n2' }] } }),
  getPlacement: async () => ({}),
  async getHotSpots(_: unknown, context: CallContext) {
    const { spots } = addressee(context) === 'n1' ? first : second;
    if (spots === undefined) throw new ServerError(Code.INTERNAL, 'no');
    return spots;
  },
});
beforeAll(() => server.listen());
afterAll(() => server.close());

async function top(...args: string[]) {
  const { code, out } = await runCommandLine(server.address, ['top', ...args], { columns: 80 });
  return { exit: code, out };
}

const period = { seconds: 10, nanos: 0 };
const keyOf = (key: string, operationsPerSecond: number) => ({
  key: { bucket: 'default', key: Buffer.from(key) },
  operationsPerSecond,
});

test('sums the keys of all nodes, hottest first', async () => {
  const group = {
    bucket: 'carts',
    key: Buffer.of(),
    group: Buffer.from('user/7'),
    groupKey: Buffer.from('a'),
  };
  first.spots = {
    period,
    operationsPerSecond: 600,
    read: [keyOf('one', 100), keyOf('all', 90)],
    written: [{ key: group, operationsPerSecond: 10 }],
    callers: [{ name: '10.0.0.9', operationsPerSecond: 600 }],
  };
  second.spots = {
    period,
    operationsPerSecond: 400,
    read: [keyOf('all', 60)],
    callers: [],
    deadScans: [{ key: group, operationsPerSecond: 5_000 }],
  };
  const { exit, out } = await top('--count', '2');
  expect(exit).toBe(0);
  expect(out).toContain('1,000 operations per second');
  expect(out).toMatch(/keys read\n150 +15\.0% +default "all"\n100 +10\.0% +default "one"\n/);
  expect(out).toMatch(/keys written\n10 +1\.0% +carts "user\/7" "a"\n/);
  expect(out).toMatch(/clients\n600 +60\.0% +10\.0\.0\.9\n/);
  expect(out).toMatch(/deleted or expired keys\n5,000 +carts "user\/7"\n/);
  const [hottest] = JSON.parse((await top('--json')).out).read;
  expect(hottest).toEqual({ key: { bucket: 'default', base64: 'YWxs', text: 'all' }, perSecond: 150 });
});

test('reports a node that does not respond and a node that has just started', async () => {
  first.spots = {};
  second.spots = undefined;
  const { exit, out } = await top();
  expect(exit).toBe(1);
  expect(out).toContain('no node has been up for ten seconds');
  expect(out).toContain('n2: request failed');
});

test('prints only the failures if every request fails', async () => {
  first.spots = undefined;
  second.spots = undefined;
  expect((await top()).out).toMatch(/^n1: request failed/);
});
