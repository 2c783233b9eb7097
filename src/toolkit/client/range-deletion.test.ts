import { createServer, ServerError, Status } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { startLocalNodes } from '../../../test/support/clusters/local-nodes.ts';
import { useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';
import {
  LongRunning,
  LongRunning_State,
  OperationServiceDefinition,
} from '../../gen/kindred/v1/operation.ts';
import type { Terminal } from '../output/terminal.ts';
import { CommandRun } from '../run-command.ts';
import type { ClusterClient } from './client.ts';
import { deleteRange, type RangeDeletionFlags } from './range-deletion.ts';

const { run } = useScriptedNode();

test('delete requires either KEY or a range, but not both', async () => {
  expect(await run(['delete'])).toMatchObject({ code: 2, err: expect.stringContaining('--whole-bucket') });
  expect(await run(['delete', 'k', '--prefix', 'k'])).toMatchObject({ code: 2 });
  const wrong = await run(['delete', '--prefix', 'k', '--written-before', 'yesterday']);
  expect(wrong.err).toContain('must be a time');
});

test.each(['45', '3600', '86400'])('--written-before does not take the age %s for a year', async (age) => {
  const { code, err } = await run(['delete', '--prefix', 'k', '--written-before', age]);
  expect([code, err]).toEqual([2, expect.stringContaining('must be a time')]);
});

test('a missing KEY never turns a single-key delete into a range deletion', async () => {
  const rejected = async (...args: string[]): Promise<string> => {
    const { code, err } = await run(['delete', ...args]);
    expect(code).toBe(2);
    return err;
  };
  expect(await rejected('--group', 'g')).toContain('--whole-group');
  expect(await rejected('--group', 'g', '')).toContain('KEY is empty');
  expect(await rejected('--group', 'g', '--prefix', '')).toContain('--prefix is empty');
  expect(await rejected('--whole-group')).toContain('--group');
  const options = [
    ['--context', 'eHh4'],
    ['--request-id', '0'.repeat(32)],
    ['--if-revision', '3'],
    ['--if-value', 'x'],
    ['--level', 'all'],
  ];
  for (const [name = '', value = ''] of options)
    expect(await rejected('--prefix', 'k', name, value)).toContain(`${name} applies to a single key`);
  expect(await rejected('k', '--written-before', '2026-01-31T12:00:00Z')).toContain(
    'cannot be used together',
  );
});

test('the command that resumes an interrupted dry run is also a dry run', async () => {
  const ended = {
    id: 'delete-1',
    startedAt: { seconds: 1, nanos: 0 },
    state: LongRunning_State.STATE_CANCELLED,
  };
  const node = { endpoint: 'n', call: async () => ({ operation: LongRunning.create(ended) }) };
  const client = {
    writeOnce: (ask: (at: typeof node) => unknown) => ask(node),
    close: () => {},
  } as unknown as ClusterClient;
  const goesOn = async (more: Partial<RangeDeletionFlags>): Promise<string> => {
    const reported: string[] = [];
    const terminal = { out: () => {}, err: (text: string) => reported.push(text) } as unknown as Terminal;
    const flags = { bucket: 'default', timeout: '5s', endpoint: [], group: 'g', wholeGroup: true, ...more };
    const run = new CommandRun(client, flags, terminal);
    expect(await deleteRange(run).finally(() => run.close())).toBe(1);
    return reported.join('');
  };
  expect(await goesOn({ dryRun: true, keysPerSecond: 9, writtenBefore: '2026-01-31' })).toContain(
    'kindred delete --group g --whole-group --keys-per-second 9 --dry-run --written-before 2026-01-31\n',
  );
  expect(await goesOn({ dryRun: true })).toContain('--whole-group --dry-run\n');
  expect(await goesOn({})).toContain('--whole-group --written-before 1970-01-01T00:00:01.000000Z\n');
});

function scriptedRun(stateAfter: (method: string) => LongRunning_State) {
  const call = async (_service: unknown, method: string) => ({
    operation: LongRunning.create({ id: 'delete-1', state: stateAfter(method) }),
  });
  type Ask = (node: object) => unknown;
  const client = {
    writeOnce: (ask: Ask) => ask({ call }),
    at: (_endpoint: string, _writes: boolean, ask: Ask) => ask({ call }),
  } as unknown as ClusterClient;
  const notes: string[] = [];
  const terminal = { out: () => {}, err: (text: string) => notes.push(text) } as unknown as Terminal;
  const flags = { bucket: 'default', timeout: '5s', endpoint: [], prefix: 'a' };
  return { run: new CommandRun(client, flags, terminal), notes };
}

test('fails if Ctrl-C cannot cancel the deletion', async () => {
  const { run, notes } = scriptedRun((method) => {
    if (method === 'cancelOperation') throw new Error('denied');
    return method === 'startDelete' ? LongRunning_State.STATE_RUNNING : LongRunning_State.STATE_DONE;
  });
  run.catchInterrupt = () => AbortSignal.timeout(0);
  await expect(deleteRange(run)).rejects.toThrow('denied');
  expect(notes.join('')).toContain('kindred delete --cancel delete-1');
});

test.each([
  [3, []],
  [50, [expect.stringContaining('kindred delete --cancel delete-1')]],
])('only a long deletion prints the command that cancels it: %i polls', async (polls, expected) => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  let calls = 0;
  const { run, notes } = scriptedRun(() =>
    calls++ < polls ? LongRunning_State.STATE_RUNNING : LongRunning_State.STATE_DONE,
  );
  run.catchInterrupt = () => new AbortController().signal;
  const [code] = await Promise.all([deleteRange(run), vi.advanceTimersByTimeAsync(60_000)]);
  expect([code, notes]).toEqual([0, expected]);
});

test('does not start a second deletion on another node if the response is lost', async () => {
  const { startDelete } = OperationServiceDefinition.methods;
  const server = createServer();
  let begun = 0;
  server.add(
    { ...OperationServiceDefinition, methods: { startDelete } },
    {
      startDelete: async () => {
        begun++;
        throw new ServerError(Status.UNAVAILABLE, 'connection dropped');
      },
    },
  );
  const port = await server.listen('127.0.0.1:0');
  try {
    const endpoints = `127.0.0.1:${port},localhost:${port}`;
    const { code, err } = await run(['delete', '--prefix', 'k', '-e', endpoints]);
    expect([begun, code, err]).toEqual([1, 3, expect.stringContaining('UNKNOWN')]);
  } finally {
    await server.shutdown();
  }
});

test('delete --prefix reports the deleted and the remaining keys', async () => {
  const cluster = await startLocalNodes(1);
  try {
    const { clients, address } = cluster.nodes[0] as (typeof cluster.nodes)[0];
    for (const key of ['a/1', 'a/2', 'b'])
      await clients.keyValue.put({ key: { key: Buffer.from(key) }, value: { data: Buffer.from(key) } });
    const on = ['-e', address, '--timeout', '2m'];
    const since = ['--written-before', '2020-01-31T12:00:00.123456Z'];
    const dryRun = ['delete', '--prefix', 'a/', '--dry-run', ...on];
    expect(await run([...dryRun, ...since])).toMatchObject({ code: 0, out: '0 keys would be deleted\n' });
    expect((await run([...dryRun, '--written-before', '2200-01-31'])).out).toBe('2 keys would be deleted\n');
    const left = await run(['delete', '--prefix', 'a/', '--json', ...since, ...on]);
    expect([left.code, left.json()]).toMatchObject([1, { done: true, seen: 2, deleted: 0, left: 2 }]);
    expect(await run(['delete', '--prefix', 'a/', ...on])).toMatchObject({
      code: 0,
      out: '2 keys deleted\n',
    });
    expect((await run(['count', ...on])).out).toBe('1\n');
  } finally {
    await cluster.stop();
  }
});
