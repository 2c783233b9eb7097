/** Tests `kindred repair` and `kindred divergence` against two scripted nodes. */

import { PassThrough } from 'node:stream';
import { type CallContext, Status as Code, ServerError } from 'nice-grpc';
import { afterAll, beforeAll, beforeEach, expect, test } from 'vitest';
import { addressee, rejectForwarding } from '../../../test/support/fakes/scripted-node.ts';
import { ScriptedServer } from '../../../test/support/grpc/scripted-server.ts';
import { DiagnosticServiceDefinition, MeasureDivergenceResponse } from '../../gen/kindred/v1/diagnostic.ts';
import {
  LongRunning,
  LongRunning_State,
  OperationServiceDefinition,
  type StartRepairRequest,
} from '../../gen/kindred/v1/operation.ts';
import { ProbeServiceDefinition, TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import { ClusterClient } from '../../toolkit/client/client.ts';
import type { Terminal } from '../../toolkit/output/terminal.ts';
import { CommandRun } from '../../toolkit/run-command.ts';
import { runKindred } from '../program.ts';
import { type NodeRepair, watchRepair } from './repair.ts';

const watchFlags = { endpoint: [], timeout: '5s' };

/** A node that simulates a repair and records the requests that it receives. */
class ScriptedNode {
  readonly id: string;
  readonly server = new ScriptedServer(
    [
      TopologyServiceDefinition,
      ProbeServiceDefinition,
      OperationServiceDefinition,
      DiagnosticServiceDefinition,
    ],
    this.#forwardingScript(),
  );
  /** Whether n1 can forward calls to this node. */
  isConnected = true;
  clusterId = 'c';
  started: StartRepairRequest[] = [];
  cancelled: string[] = [];
  /** The number of polls until the repair is done. */
  polls = 0;
  running: LongRunning | undefined;
  /** The scope of the running repair. */
  scope = { dryRun: false, bucket: '' };
  divergence: Partial<MeasureDivergenceResponse> | 'fails' = {};

  constructor(id: string) {
    this.id = id;
  }

  #view(looksLeft: number): LongRunning {
    const done = looksLeft <= 0;
    return LongRunning.create({
      id: 'repair-7',
      kind: 'repair',
      state: done ? LongRunning_State.STATE_DONE : LongRunning_State.STATE_RUNNING,
      progress: done ? 1 : 1 / (looksLeft + 1),
      startedAt: { seconds: 1_800_000_000, nanos: 0 },
      nodeId: this.id,
      ...this.scope,
      counters: { partitions_compared: 64, keys_differing: 3, keys_repaired: 3, bytes_exchanged: 1_234 },
      detail: 'repairing with n9',
    });
  }

  get address(): string {
    return this.server.address;
  }

  #forwardingScript(): object {
    const handlerOf = (method: string) => (request: object, context: CallContext) => {
      const node = this === n1 && addressee(context) === 'n2' ? n2 : this;
      if (node !== this && !node.isConnected) rejectForwarding(context);
      return node.#script()[method]?.(request as never);
    };
    return Object.fromEntries(Object.keys(this.#script()).map((method) => [method, handlerOf(method)]));
  }

  #script(): Record<string, (request: never) => Promise<object>> {
    return {
      getTopology: async () => ({
        topology: { clusterId: this.clusterId, nodes: [n1, n2].map(({ id, address }) => ({ id, address })) },
      }),
      getPlacement: async () => ({ nodes: [{ id: 'n2', identity: 2 }] }),
      probe: async () => ({ identity: this.clusterId === 'c' ? 2 : 3 }),
      startRepair: async (request: StartRepairRequest) => {
        this.started.push(request);
        if (this.running?.state === LongRunning_State.STATE_RUNNING) {
          const { dryRun, bucket } = this.scope;
          const what = `${dryRun ? 'a dry run' : 'a repair'} of "${bucket}"`;
          throw new ServerError(Code.FAILED_PRECONDITION, `${what} is running already: repair-7`);
        }
        this.scope = { dryRun: request.dryRun, bucket: request.bucket };
        this.running = this.#view(this.polls);
        return { operation: this.running };
      },
      getOperation: async () => {
        if (this.running?.state === LongRunning_State.STATE_RUNNING) this.running = this.#view(--this.polls);
        return { operation: this.running };
      },
      listOperations: async ({ ownOnly }: { ownOnly?: boolean }) => {
        if (this.scope.bucket === 'tenant' && ownOnly !== true)
          throw new ServerError(Code.PERMISSION_DENIED, 'lacks inspect:*');
        return { operations: this.running === undefined ? [] : [this.running] };
      },
      cancelOperation: async ({ id }: { id: string }) => {
        if (id === 'denied') throw new ServerError(Code.PERMISSION_DENIED, 'not yours');
        this.cancelled.push(id);
        if (this.running !== undefined) {
          this.running = { ...this.running, state: LongRunning_State.STATE_CANCELLED };
        }
        return { operation: this.running };
      },
      measureDivergence: async () => {
        if (this.divergence === 'fails') throw new ServerError(Code.INTERNAL, 'no');
        return MeasureDivergenceResponse.create(this.divergence);
      },
    };
  }
}

const n1: ScriptedNode = new ScriptedNode('n1');
const n2: ScriptedNode = new ScriptedNode('n2');

beforeAll(async () => {
  for (const { server } of [n1, n2]) await server.listen();
});
afterAll(() => {
  for (const { server } of [n1, n2]) server.close();
});
beforeEach(() => {
  for (const node of [n1, n2]) {
    Object.assign(node, { started: [], cancelled: [], polls: 0, running: undefined, divergence: {} });
    node.scope = { dryRun: false, bucket: '' };
    node.clusterId = 'c';
    node.isConnected = true;
  }
});

function terminalOf(isTerminal = false) {
  const said = { out: '', err: '' };
  const terminal: Terminal = {
    stdin: new PassThrough(),
    out: (text) => {
      said.out += String(text);
    },
    err: (text) => {
      said.err += text;
    },
    outIsTerminal: isTerminal,
    errIsTerminal: isTerminal,
    columns: 60,
    environment: { KINDRED_ENDPOINT: n1.address },
  };
  return { terminal, said };
}

async function run(...args: readonly string[]) {
  const { terminal, said } = terminalOf();
  const code = await runKindred(args, terminal, { version: '1' });
  return { code, ...said };
}

test('repair starts on every node, and prints how to follow it', async () => {
  n1.polls = n2.polls = 5;
  const { code, out, err } = await run('repair');
  expect([code, out]).toEqual([0, 'n1: repair-7 started\nn2: repair-7 started\n']);
  expect(err).toContain('kindred repair --watch');
  expect(n1.started).toEqual([{ bucket: '', dryRun: false, bytesPerSecondMax: 0 }]);
  const again = await run('repair', '--node', 'n2', '--bytes-per-second', '5000');
  expect([again.code, again.out]).toEqual([0, 'n2: repair-7 is already running\n']);
  expect(n2.started.at(-1)).toEqual({ bucket: '', dryRun: false, bytesPerSecondMax: 5000 });
  expect(n1.started).toHaveLength(1);
  const json = JSON.parse((await run('repair', '--node', 'n2', '--json')).out);
  expect(json).toMatchObject({ repairs: [{ node: 'n2', attached: true, dryRun: false, bucket: '' }] });
});

test('repair starts nothing at an address that leads to another cluster', async () => {
  n2.clusterId = 'staging';
  n2.isConnected = false;
  const { code, err } = await run('repair');
  expect([code, n1.started.length, n2.started.length]).toEqual([1, 1, 0]);
  expect(err).toContain(`n2: not started: ${n2.address} leads to a node of the cluster "staging"`);
});

test('a dry run waits for the counts, and suggests no command that repairs', { tags: 'gate' }, async () => {
  n1.polls = 2;
  const { code, out, err } = await run('repair', 'carts', '--dry-run');
  expect([code, err]).toEqual([0, '']);
  expect(n1.started).toEqual([{ bucket: 'carts', dryRun: true, bytesPerSecondMax: 0 }]);
  expect(out).toMatch(/n1 +dry run of carts +done +64 +3 /);
  expect(out).not.toContain('--watch');
  const json = JSON.parse((await run('repair', '--dry-run', '--json')).out);
  expect(json).toMatchObject({ repairs: [{ node: 'n1', state: 'done', dryRun: true, bucket: '' }, {}] });
});

test.each([
  ['a dry run', ['--dry-run'], []],
  ['a repair', [], ['--dry-run']],
  ['a repair', ['carts'], ['--watch']],
  ['a repair', [], ['carts']],
] as const)(
  'reports %s that is running (%j) instead of attaching to it as another kind (%j)',
  async (what, first, second) => {
    n1.scope = { dryRun: first[0] === '--dry-run', bucket: first[0] === 'carts' ? 'carts' : '' };
    n1.polls = 1e9;
    n1.running = LongRunning.create({
      id: 'repair-7',
      kind: 'repair',
      state: LongRunning_State.STATE_RUNNING,
      ...n1.scope,
    });
    const { code, out, err } = await run('repair', ...second, '--node', 'n1');
    expect(code).toBe(1);
    expect(out + err).toContain(`${what} of "${n1.scope.bucket}" is running already: repair-7`);
    expect(out + err).not.toContain('To follow the progress');
    expect(n1.cancelled).toEqual([]);
  },
);

test('the suggested --watch command includes the bucket, so that it attaches to the same repair', async () => {
  n1.polls = n2.polls = 5;
  expect((await run('repair', 'carts')).err).toContain('kindred repair carts --watch\n');
});

test('repair --watch waits for the end and shows what was done', async () => {
  n1.polls = 2;
  const text = await run('repair', '--watch');
  expect(text.code).toBe(0);
  expect(text.err).toBe('');
  expect(text.out).toMatch(/n1 +repair +done +64 +3 +3 +0 +1234 bytes +0\nn2 +repair +done /);
  const { code, out } = await run('repair', '--watch', '--json');
  expect(code).toBe(0);
  expect(JSON.parse(out)).toMatchObject({
    repairs: [
      { node: 'n1', id: 'repair-7', state: 'done', progress: 1, counters: { keys_repaired: 3 }, error: null },
      { node: 'n2' },
    ],
  });
});

test('redraws the progress in place, within the width of the terminal', { tags: 'gate' }, async () => {
  n1.polls = 3;
  const { terminal, said } = terminalOf(true);
  expect(await runKindred(['repair', '--watch'], terminal, { version: '1' })).toBe(0);
  expect(said.err).toMatch(/n1 {2}#####\.{15} {2}25% {2}running: repairing/);
  expect(said.err).toContain('\u001b[2A\u001b[0J');
  for (const line of said.err.split('\n')) expect(line.replace(/^.*0J/, '').length).toBeLessThan(60);
  expect(said.out).toContain('done');
});

test('an interrupt cancels only the repairs that the command started', async () => {
  n1.polls = n2.polls = 1e9;
  await run('repair');
  const client = new ClusterClient([n1.address], { timeoutMs: 30_000 });
  const { terminal, said } = terminalOf();
  const repairs: NodeRepair[] = [n1, n2].map((node) => ({
    node: { id: node.id, address: node.address, via: n1.address },
    operation: node.running,
    attached: node === n2,
    error: undefined,
  }));
  expect(await watchRepair(new CommandRun(client, watchFlags, terminal), repairs, AbortSignal.abort())).toBe(
    1,
  );
  client.close();
  expect([n1.cancelled, n2.cancelled]).toEqual([['repair-7'], []]);
  expect(said.out).toMatch(/n1 +repair +cancelled/);
  expect(said.out).toContain('n2: left running');
});

test('an interrupt reports a repair that it could not cancel', async () => {
  n1.polls = 1;
  await run('repair');
  const client = new ClusterClient([n1.address], { timeoutMs: 30_000 });
  const { terminal, said } = terminalOf();
  const operation = LongRunning.create({ ...n1.running, id: 'denied' });
  const repair = { node: { id: 'n1', address: n1.address, via: n1.address }, operation, attached: false };
  const code = await watchRepair(new CommandRun(client, watchFlags, terminal), [repair], AbortSignal.abort());
  client.close();
  expect([code, said.out]).toEqual([1, expect.stringContaining('not canceled: not yours')]);
});

test("repair --cancel finds the caller's own repair without the permission to list all", async () => {
  n1.polls = 5;
  await run('repair', 'tenant', '--node', 'n1');
  expect([(await run('repair', '--cancel')).code, n1.cancelled]).toEqual([0, ['repair-7']]);
});

test('repair --cancel cancels the running repairs', async () => {
  n1.polls = 5;
  await run('repair', '--node', 'n1');
  const { code, out } = await run('repair', '--cancel');
  expect([code, out]).toEqual([0, 'n1: canceling repair-7\nn2: no repair is running\n']);
  expect(n1.cancelled).toEqual(['repair-7']);
  expect((await run('repair', '--cancel', '--watch')).code).toBe(2);
});

test('fails for skipped peers and unknown nodes', async () => {
  n1.polls = 1;
  n1.running = LongRunning.create({
    id: 'repair-7',
    kind: 'repair',
    state: LongRunning_State.STATE_DONE,
    counters: { peers_skipped: 1 },
    detail: '0 keys repaired; not compared with n2',
  });
  const client = new ClusterClient([n1.address], { timeoutMs: 30_000 });
  const { terminal, said } = terminalOf();
  const skipped: NodeRepair = {
    node: { id: 'n1', address: n1.address, via: n1.address },
    operation: n1.running,
    attached: false,
    error: undefined,
  };
  expect(
    await watchRepair(new CommandRun(client, watchFlags, terminal), [skipped], new AbortController().signal),
  ).toBe(1);
  client.close();
  expect(said.out).toMatch(/n1 +repair +done, without n2 /);
  expect(said.out).toContain('n1: 0 keys repaired; not compared with n2\n');

  const nobody = await run('repair', '--node', 'n1,n9');
  expect([nobody.code, nobody.err]).toEqual([2, 'error: --node: unknown node "n9"; the nodes are n1, n2\n']);
  expect((await run('repair', '--bytes-per-second', '0')).code).toBe(2);
});

test('divergence queries every node and sums the results', async () => {
  n1.divergence = {
    sampled: 1000,
    divergent: 3,
    unknown: 1,
    unansweredBy: ['n3'],
    oldestDivergence: { seconds: 61, nanos: 0 },
  };
  n2.divergence = { sampled: 500 };
  const text = await run('divergence');
  expect(text.code).toBe(1);
  expect(text.out).toMatch(/n1 +1000 +3 +1 +1m 1s\nn2 +500 +0 +0 +-\n/);
  expect(text.out).toContain(
    '3 of 1500 sampled keys differ (0.2%); 1 could not be compared because n3 did not respond\n',
  );
  n2.divergence = 'fails';
  const { code, out } = await run('divergence', '--json', '--sample', '10');
  expect(code).toBe(1);
  expect(JSON.parse(out)).toMatchObject({
    nodes: [
      {
        node: 'n1',
        sampled: 1000,
        divergent: 3,
        unknown: 1,
        unansweredBy: ['n3'],
        oldestDivergenceMs: 61_000,
      },
      { node: 'n2', error: 'no' },
    ],
  });
  expect((await run('divergence', '--sample', '0')).code).toBe(2);
  n1.divergence = { unknown: 4 };
  n2.divergence = {};
  expect((await run('divergence')).out).toContain(
    'no keys were compared; 4 could not be compared before the timeout. Try a smaller --sample or a longer --timeout.\n',
  );
  n1.divergence = n2.divergence = { sampled: 5 };
  const equal = await run('divergence');
  expect([equal.code, equal.out]).toEqual([
    0,
    expect.stringContaining('0 of 10 sampled keys differ (0.0%)\n'),
  ]);
});
