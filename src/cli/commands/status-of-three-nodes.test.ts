/** Tests `kindred status` against scripted nodes. */

import { PassThrough } from 'node:stream';
import { type CallContext, Status as Code, ServerError } from 'nice-grpc';
import { afterAll, beforeAll, beforeEach, expect, test, vi } from 'vitest';
import { waitForEveryNode } from '../../../test/support/fakes/patient-status.ts';
import { holdTimers } from '../../../test/support/fakes/process-clock.ts';
import { addressee } from '../../../test/support/fakes/scripted-node.ts';
import { ScriptedServer } from '../../../test/support/grpc/scripted-server.ts';
import { DiagnosticServiceDefinition } from '../../gen/kindred/v1/diagnostic.ts';
import { Node, NodeState, TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import { ClusterClient } from '../../toolkit/client/client.ts';
import type { Terminal } from '../../toolkit/output/terminal.ts';
import { runKindred } from '../program.ts';

const { NODE_STATE_UP: up, NODE_STATE_FAILED: failed } = NodeState;

/** n1 and n2 see n3 as failed. n3 accepts requests, and fails them once `n3Hangs` resolves. */
let n3Hangs: PromiseWithResolvers<void>;
const gauges: Record<string, Record<string, number>> = {
  n1: { comparison_interval_ms: 0, 'warning:single-replica:locks': 1 },
  n2: { comparison_interval_ms: 300, 'warning:single-replica:locks': 1, 'warning:of-a-later-release:n2': 1 },
};

const server: ScriptedServer = new ScriptedServer([TopologyServiceDefinition, DiagnosticServiceDefinition], {
  async getTopology(_: unknown, context: CallContext) {
    const id = addressee(context);
    if (id === 'n3') {
      await n3Hangs.promise;
      throw new ServerError(Code.DEADLINE_EXCEEDED, 'Deadline exceeded');
    }
    const nodes = ['n1', 'n2', 'n3'].map((peer) =>
      Node.create({
        id: peer,
        address: peer === 'n3' ? '127.0.0.1:1' : server.address,
        state: peer === 'n3' ? failed : up,
        stateReason: peer === 'n3' ? `both channels of ${id} are broken` : '',
        clockSkew: { seconds: 0, nanos: 3_000_000 },
        upSince: { seconds: peer === id ? 0 : 86_400, nanos: 0 },
        phi: peer === 'n3' ? 9.5 : 0.004,
      }),
    );
    return { topology: { clusterId: 'c', epoch: 1, hash: '', nodes } };
  },
  async getNodeStatus(_: unknown, context: CallContext) {
    const id = addressee(context);
    const alarms = [`n3 is failed: both channels of ${id} are broken`, `the disk of ${id} is slow`];
    return { gauges: gauges[id] ?? {}, alarms };
  },
});

beforeAll(() => server.listen());
beforeEach(() => {
  n3Hangs = Promise.withResolvers();
});
afterAll(() => server.close());

async function run(isTerminal: boolean, ...args: readonly string[]) {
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
    errIsTerminal: isTerminal,
    columns: 80,
    environment: { KINDRED_ENDPOINT: server.address },
  };
  return { code: await runKindred(args, terminal, { version: '1' }), ...said };
}

test('prints one line for a failed peer with its observers, and shows which node it is waiting for', async () => {
  waitForEveryNode();
  const slowNotice = holdTimers(700);
  using through = vi.spyOn(ClusterClient.prototype, 'through');
  const status = run(true, 'status');
  // Wait for the reports of n1 and n2.
  await expect
    .poll(() => through.mock.settledResults.filter(({ type }) => type === 'fulfilled'))
    .toHaveLength(2);
  slowNotice.fire();
  n3Hangs.resolve();
  const { code, out, err } = await status;
  expect(code).toBe(1);
  expect(out).toContain('! n3 is failed: both channels of n1 are broken (seen by n1, n2)\n');
  expect(out.match(/n3 is failed/g)).toHaveLength(1);
  expect(out).toContain('! n1: the disk of n1 is slow\n! n2: the disk of n2 is slow\n! n3: request failed');
  expect(err).toBe('\r\u001b[Kwaiting for n3 ...\r\u001b[K');
});

test('shows each warning once with its remedy, and skips the kinds that it does not know', async () => {
  waitForEveryNode();
  n3Hangs.resolve();
  expect((await run(false, 'status')).out.match(/^! warning: .*/gm)).toEqual([
    expect.stringContaining('bucket locks has only one replica'),
  ]);
  expect(JSON.parse((await run(false, 'status', '--json')).out).warnings).toMatchObject([
    { kind: 'single-replica', subject: 'locks' },
  ]);
});

test('takes the uptime from each node that responds, so that it is the same at every endpoint', async () => {
  waitForEveryNode();
  n3Hangs.resolve();
  const { nodes } = JSON.parse((await run(false, 'status', '--json')).out) as {
    nodes: { upSince: string }[];
  };
  expect(nodes.map(({ upSince }) => upSince.slice(0, 10))).toEqual([
    '1970-01-01',
    '1970-01-01',
    '1970-01-02',
  ]);
});

test('shows disabled and pending anti-entropy, and no measurements for a failed node', async () => {
  waitForEveryNode();
  n3Hangs.resolve();
  const { out, err } = await run(false, 'status');
  expect(err).toBe('');
  const row = (id: string): string => out.split('\n').find((line) => line.startsWith(`${id} `)) ?? '';
  expect(row('n1')).toMatch(/ 3ms .* off *$/);
  expect(row('n2')).toMatch(/ 3ms .* not yet *$/);
  expect(row('n3')).toMatch(/ failed .* - +- *$/);
  expect(row('n3')).not.toContain('3ms');
  expect(out).toMatch(/n1 sees +up 0, skew 3ms +failed 9\.5\n/);
});

test('gives up on a node that never responds, long before --timeout', { tags: 'gate' }, async () => {
  const { code, out } = await run(false, 'status', '--timeout', '1h');
  expect([code, out]).toEqual([1, expect.stringContaining('! n3: request failed')]);
});

test('rejects a zero interval', async () => {
  for (const text of ['0', '0s']) {
    const { code, err } = await run(false, 'status', '--watch', text);
    expect([code, err]).toEqual([
      2,
      `error: --watch is "${text}", but must be greater than zero, such as 500ms or 2s (default: 2s)\n`,
    ]);
  }
});
