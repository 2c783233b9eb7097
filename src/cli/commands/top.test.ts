import { PassThrough } from 'node:stream';
import { Status as Code, createServer, ServerError } from 'nice-grpc';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { DiagnosticServiceDefinition, GetHotSpotsResponse } from '../../gen/kindred/v1/diagnostic.ts';
import { TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import type { Terminal } from '../../toolkit/output/terminal.ts';
import { runKindred } from '../program.ts';

/** These scripted nodes can't forward calls, like the nodes of this release. */
const version = '0.5.0';

class BusyNode {
  readonly id: string;
  readonly server = createServer();
  address = '';
  /** The node's hot spots, or undefined to make the call fail. */
  spots: Partial<GetHotSpotsResponse> | undefined;

  constructor(id: string) {
    this.id = id;
  }
}

const first = new BusyNode('n1');
const second = new BusyNode('n2');
const nodes = [first, second];
const unused = async () => {
  throw new ServerError(Code.UNIMPLEMENTED, '');
};

beforeAll(async () => {
  for (const node of nodes) {
    node.server.add(TopologyServiceDefinition, {
      getTopology: async () => ({
        topology: { nodes: nodes.map(({ id, address }) => ({ id, address, version })) },
      }),
      // biome-ignore lint/correctness/useYield: never called
      async *watchTopology() {
        throw new ServerError(Code.UNIMPLEMENTED, '');
      },
      locate: unused,
      getPlacement: unused,
    });
    node.server.add(DiagnosticServiceDefinition, {
      inspectKey: unused,
      getNodeStatus: unused,
      measureDivergence: unused,
      getClusterHealth: unused,
      getHotSpots: async () => {
        if (node.spots === undefined) throw new ServerError(Code.INTERNAL, 'no');
        return GetHotSpotsResponse.create(node.spots);
      },
    });
    node.address = `127.0.0.1:${await node.server.listen('127.0.0.1:0')}`;
  }
});
afterAll(async () => {
  for (const { server } of nodes) await server.shutdown();
});

async function top(...args: string[]) {
  const said = { out: '', err: '' };
  const terminal: Terminal = {
    stdin: new PassThrough(),
    out: (text) => {
      said.out += String(text);
    },
    err: (text) => {
      said.err += text;
    },
    outIsTerminal: false,
    errIsTerminal: false,
    columns: 80,
    environment: { KINDRED_ENDPOINT: first.address },
  };
  const exit = await runKindred(['top', ...args], terminal, { version: '1' });
  return { exit, ...said };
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
