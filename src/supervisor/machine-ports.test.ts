import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Readiness } from '../observe/http.ts';
import { type ReadinessLevel, ShardChannel } from '../server/shard-channel.ts';
import { MachinePorts } from './machine-ports.ts';
import { Supervisor } from './supervisor.ts';

/** A machine with three scripted shards. A shard in `stalled` responds to nothing, and one in `exhausted` receives no connections. */
function machine() {
  const ids = ['a-0', 'a-1', 'a-2'];
  const [stalled, unready, exhausted] = [new Set<string>(), new Set<string>(), new Set<string>()];
  const levels = new Map<string, ReadinessLevel>();
  const states = new Map<string, Readiness>();
  const sockets: Socket[] = [];
  const pong = (id: string): void =>
    ports.receive(id, { kind: 'pong', readiness: levels.get(id) ?? 'strictly-ready' });
  const stateOf = async (id: string): Promise<Readiness> =>
    unready.has(id) ? { kind: 'unready', reason: 'it is starting' } : (states.get(id) ?? { kind: 'ready' });
  const hangs: string[] = [];
  const released = new Set<string>();
  const firstIgnored = Promise.withResolvers<void>();
  const ports: MachinePorts = new MachinePorts(
    ids,
    (id, message, socket) => {
      if (socket !== undefined) sockets.push(socket);
      if (socket !== undefined && exhausted.has(id)) return;
      socket?.end(id);
      if (stalled.has(id)) firstIgnored.resolve();
      else if (message.kind === 'ping') pong(id);
      else if (message.kind === 'connection') ports.receive(id, { kind: 'adopted', id: message.id });
      else if (message.kind === 'may-stop') released.add(id);
      else shards.get(id)?.receive(message);
    },
    (id, hang) => hangs.push(`${id} ${hang}`),
  );
  const shards = new Map(
    ids.map((id) => [
      id,
      new ShardChannel(
        (message) => ports.receive(id, message),
        () => stateOf(id),
      ),
    ]),
  );
  for (const id of ids) {
    for (const port of ['client', 'http'] as const) ports.receive(id, { kind: 'port', port, isOpen: true });
    pong(id);
  }
  onTestFinished(() => {
    for (const id of ids) ports.exited(id);
    ports.close();
  });
  return {
    ports,
    stalled,
    unready,
    exhausted,
    levels,
    states,
    sockets,
    pong,
    hangs,
    released,
    ignored: firstIgnored.promise,
    first: shards.get('a-0') as ShardChannel,
  };
}

async function shardsReached(port: number, connections: number): Promise<string> {
  const reached: string[] = [];
  while (reached.length < connections) reached.push(String(await once(connect(port, '127.0.0.1'), 'data')));
  return reached.join(' ');
}

test('passes connections to the shards in turn, and skips those that have stalled, are draining or have exited', async () => {
  const { ports, stalled } = machine();
  const port = await ports.listen('client', '127.0.0.1', 0);
  expect(await shardsReached(port, 3)).toBe('a-0 a-1 a-2');
  stalled.add('a-0');
  expect(await shardsReached(port, 5)).toBe('a-1 a-2 a-1 a-2 a-1');
  ports.receive('a-1', { kind: 'port', port: 'client', isOpen: false });
  expect(await shardsReached(port, 2)).toBe('a-2 a-2');
  ports.exited('a-0');
  ports.exited('a-2');
  await expect(shardsReached(port, 1)).rejects.toThrow('ECONNRESET');
});

test.each(['client', 'http'] as const)('the %s port uses only the readiest shards', async (name) => {
  const { ports, levels } = machine();
  const port = await ports.listen(name, '127.0.0.1', 0);
  const reached = async (): Promise<string[]> =>
    [...new Set((await shardsReached(port, 6)).split(' '))].sort();
  levels.set('a-0', 'unready').set('a-1', 'ready');
  expect(await reached()).toEqual(['a-2']);
  levels.set('a-2', 'unready');
  expect(await reached()).toEqual(['a-1']);
  // Health checks and repairs must still reach a machine that isn't ready.
  levels.set('a-1', 'unready');
  expect(await reached()).toEqual(['a-0', 'a-1', 'a-2']);
  ports.receive('a-0', { kind: 'port', port: 'client', isOpen: false });
  expect(await reached()).toEqual(['a-1', 'a-2']);
  levels.clear();
  ports.receive('a-0', { kind: 'port', port: 'client', isOpen: true });
  expect(await reached()).toEqual(['a-0', 'a-1', 'a-2']);
});

test('a connection waits for a ready shard that stalls, and goes to a starting one only if that shard hangs', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'] });
  onTestFinished(() => void vi.useRealTimers());
  const { ports, stalled, sockets, ignored } = machine();
  const port = await ports.listen('http', '127.0.0.1', 0);
  ports.exited('a-2');
  ports.receive('a-1', { kind: 'port', port: 'client', isOpen: false });
  stalled.add('a-0');
  const reached = shardsReached(port, 1);
  await ignored;
  await vi.advanceTimersByTimeAsync(2_000);
  expect(sockets).toEqual([]);
  await vi.advanceTimersByTimeAsync(1_000);
  expect(await reached).toBe('a-1');
});

test('passes a connection to another shard if the first had no file descriptor for it, and closes it if none has', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'clearInterval'] });
  onTestFinished(() => void vi.useRealTimers());
  const { ports, exhausted, sockets } = machine();
  const port = await ports.listen('client', '127.0.0.1', 0);
  /** Runs the periodic checks until a new connection has an outcome. */
  const outcome = async (): Promise<string> => {
    let result: string | undefined;
    void shardsReached(port, 1)
      .catch(String)
      .then((text) => (result = text));
    while (result === undefined) {
      await vi.advanceTimersByTimeAsync(1_000);
      await new Promise(setImmediate);
    }
    return result;
  };
  exhausted.add('a-0');
  expect(await outcome()).toBe('a-1');
  exhausted.add('a-1').add('a-2');
  expect(await outcome()).toContain('ECONNRESET');
  exhausted.clear();
  await shardsReached(port, 3);
  expect(sockets.map(({ destroyed }) => destroyed)).toEqual(Array(2 + 3 + 3).fill(true));
});

test('if all shards have stalled, a connection goes to the first one that recovers', async () => {
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'setInterval', 'clearInterval'] });
  onTestFinished(() => void vi.useRealTimers());
  const { ports, stalled, hangs, ignored, pong } = machine();
  const port = await ports.listen('client', '127.0.0.1', 0);
  stalled.add('a-0').add('a-1').add('a-2');
  const reached = shardsReached(port, 1);
  // The first ping shows that the connection has arrived.
  await ignored;
  await vi.advanceTimersByTimeAsync(3_000);
  expect(hangs).toHaveLength(3);
  stalled.delete('a-1');
  pong('a-1');
  expect(await reached).toBe('a-1');
});

test('reports a shard that hangs for a minute, unless it is still starting, and stops waiting for its reports', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const { ports, stalled, hangs, first, pong } = machine();
  ports.receive('a-2', { kind: 'port', port: 'client', isOpen: false });
  stalled.add('a-1').add('a-2');
  await vi.advanceTimersByTimeAsync(59_000);
  expect(hangs).toEqual(['a-1 began']);
  expect(await first.request('strict-readiness', 60_000)).toEqual({
    kind: 'unready',
    reason: 'a-1: the shard is not responding; a-2: the shard is not responding',
  });

  // A single response starts the minute over.
  pong('a-1');
  await vi.advanceTimersByTimeAsync(59_000);
  expect(hangs).toEqual(['a-1 began', 'a-1 began']);
  await vi.advanceTimersByTimeAsync(120_000);
  expect(hangs).toEqual(['a-1 began', 'a-1 began', 'a-1 too-long']);
});

test('a machine becomes ready with all its shards, and stays ready with one unless the check is strict', async () => {
  const { ports, unready, first } = machine();
  unready.add('a-1');
  expect(await first.request('readiness', 60_000)).toEqual({
    kind: 'unready',
    reason: 'a-1: it is starting',
  });
  unready.clear();
  expect(await first.request('readiness', 60_000)).toEqual({ kind: 'ready' });
  ports.exited('a-2');
  expect(await first.request('readiness', 60_000)).toEqual({ kind: 'ready' });
  expect(await first.request('strict-readiness', 60_000)).toEqual({
    kind: 'unready',
    reason: 'a-2: the shard is not running',
  });
  unready.add('a-0').add('a-1');
  expect(await first.request('readiness', 60_000)).toMatchObject({ kind: 'unready' });
});

test('a machine with a shard down fails the synced check, unless it is the last resort', async () => {
  const { ports, states, first } = machine();
  expect(await first.request('synced-readiness', 60_000)).toEqual({ kind: 'ready' });
  ports.exited('a-2');
  expect(await first.request('synced-readiness', 60_000)).toEqual({
    kind: 'unready',
    reason: 'a-2: the shard is not running',
  });
  states.set('a-1', { kind: 'ready', isLastResort: true });
  expect(await first.request('synced-readiness', 60_000)).toEqual({ kind: 'ready' });
});

test('a machine stays ready after a shard exits, even if its readiness was never requested before', async () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const { ports, first } = machine();
  await vi.advanceTimersByTimeAsync(1_000);
  ports.exited('a-2');
  expect(await first.request('readiness', 60_000)).toEqual({ kind: 'ready' });
});

test('when the machine stops, a drained shard keeps running until the others have drained or exited', () => {
  const { ports, released } = machine();
  ports.stopTogether();
  ports.receive('a-0', { kind: 'drained' });
  ports.receive('a-1', { kind: 'drained' });
  expect([...released]).toEqual([]);
  ports.exited('a-2');
  expect([...released]).toEqual(['a-0', 'a-1']);
});

test('a shard that stops alone does not wait for the others', () => {
  const { ports, released } = machine();
  ports.receive('a-1', { kind: 'drained' });
  expect([...released]).toEqual(['a-1']);
});

test('closes a connection whose shard dies before it has received it', async () => {
  const passed = Promise.withResolvers<void>();
  const blocksForever = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)';
  const supervisor = new Supervisor(
    { events: { onLine: () => {}, onDeath: () => {} } },
    {
      nodes: [{ id: 'a-0', client: 0, peer: 0, http: 0, arguments: [blocksForever] }],
      mainPath: '--eval',
      host: '',
    },
  );
  const ports: MachinePorts = new MachinePorts(
    ['a-0'],
    (id, message, socket) => {
      if (message.kind === 'ping') ports.receive(id, { kind: 'pong', readiness: 'ready' });
      if (socket === undefined) return;
      supervisor.notify(id, message, socket);
      passed.resolve();
    },
    () => {},
  );
  onTestFinished(() => {
    supervisor.killAllNow();
    ports.close();
  });
  supervisor.start('a-0');
  ports.receive('a-0', { kind: 'port', port: 'client', isOpen: true });
  const client = connect(await ports.listen('client', '127.0.0.1', 0), '127.0.0.1').resume();
  const closed = once(client, 'close');
  await passed.promise;
  expect(await supervisor.kill('a-0')).toBe('signal SIGKILL');
  ports.exited('a-0');
  await closed;
});
