/**
 * Runs machines with shards as an operator would, without ever naming a shard. The peers use TLS, with one certificate per machine.
 *
 * @module-tag slow
 */

import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test, vi } from 'vitest';
import { freePortBase } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { withTolerantSettings } from '../support/clusters/tolerant-settings.ts';
import { clientsOf } from '../support/grpc/client-port.ts';

const poll = { timeout: 90_000, interval: 200 };

class Machine {
  readonly process: ChildProcess;
  readonly exitCode: Promise<unknown>;
  readonly port: number;
  output = '';

  constructor(folder: string, port: number, ...args: string[]) {
    this.port = port;
    this.process = spawn(process.execPath, [program, 'server', '--config', 'kindred.yaml', ...args], {
      cwd: folder,
    });
    for (const stream of [this.process.stdout, this.process.stderr])
      stream?.on('data', (chunk) => (this.output += chunk));
    this.exitCode = once(this.process, 'close').then(([code]) => code);
    onTestFinished(async () => void (await this.stop()));
  }

  stop(): Promise<unknown> {
    this.process.kill('SIGTERM');
    return this.exitCode;
  }

  /** Uses a new connection, which may reach any shard. */
  async page(path: string): Promise<string> {
    const response = await fetch(`http://127.0.0.1:${this.port + 200}${path}`, {
      headers: { connection: 'close' },
    });
    return await response.text();
  }

  ready(): Promise<void> {
    return expect.poll(() => this.page('/readyz?strict'), poll).toBe('ready\n');
  }

  /** Returns the PIDs of the shards. */
  async shards(): Promise<number[]> {
    const { stdout } = await promisify(execFile)('ps', ['-A', '-o', 'ppid=,pid=']);
    const pairs = stdout.split('\n').map((line) => line.trim().split(/\s+/).map(Number));
    return pairs.flatMap(([parent, pid]) => (parent === this.process.pid ? (pid as number) : []));
  }
}

test('an operator starts, monitors, restarts and replaces machines', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-shards-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const [portA, portB, portC] = [await freePortBase(3), await freePortBase(3), await freePortBase(3)];
  const kindred = async (...args: string[]): Promise<string> => {
    const env = { ...process.env, KINDRED_ENDPOINT: `127.0.0.1:${portA}` };
    return (await promisify(execFile)(process.execPath, [program, ...args], { cwd: folder, env })).stdout;
  };
  const entry = (id: string, port: number) => ({
    id,
    host: '127.0.0.1',
    client_port: port,
    peer_port: port + 100,
    http_port: port + 200,
    shards: 2,
  });
  const settings = withTolerantSettings({
    cluster: { partitions: 16 },
    members: [entry('a', portA), entry('b', portB)],
    initial_cluster_state: 'new',
    memory: { budget_bytes: 2 ** 30 },
    http: { api: true },
    tls: {
      certificate: 'certs/{id}.crt',
      key: 'certs/{id}.key',
      ca: 'certs/ca.crt',
      clients: 'optional',
      client_certificates: 'optional',
    },
  });
  writeFileSync(join(folder, 'kindred.yaml'), JSON.stringify(settings));
  await kindred('certs', 'init');
  for (const id of ['a', 'b', 'c']) await kindred('certs', 'node', id, '--host', '127.0.0.1');
  const a = new Machine(folder, portA, '--node', 'a');
  const b = new Machine(folder, portB, '--node', 'b');
  await Promise.all([a.ready(), b.ready()]);

  // The machine's ports serve TLS and plaintext clients, the HTTP API, and the metrics of all shards.
  await kindred('put', 'cart', 'milk', '--ca', 'certs/ca.crt');
  expect(await b.page('/v1/buckets/default/keys/cart')).toContain('milk');
  const budgets = (await a.page('/metrics'))
    .split('\n')
    .filter((line) => line.startsWith('kindred_memory_budget_bytes'));
  expect(budgets).toEqual(
    ['a-0', 'a-1'].map((id) => `kindred_memory_budget_bytes{shard="${id}"} ${2 ** 29}`),
  );
  await expect
    .poll(() => kindred('status'), { ...poll, interval: 1000 })
    .toMatch(
      new RegExp(
        `2 of 2 machines up.*\nmachine +shards.*\na +2/2 +127.0.0.1:${portA} +a +up +100.0%.*\nb +2/2 .*\n$`,
      ),
    );

  await kindred('top', '--node', 'b');
  await kindred('backup', 'saved');

  // While a shard restarts, the other one serves the machine's clients.
  const [crashed] = await a.shards();
  process.kill(crashed as number, 'SIGKILL');
  await expect.poll(() => a.output, poll).toContain('exited (signal SIGKILL); restarting it');
  for (let count = 0; count < 2; count++) {
    const { topology, channel } = clientsOf(`127.0.0.1:${portA}`);
    expect((await topology.getTopology({})).topology?.nodes).toHaveLength(4);
    channel.close();
  }
  await Promise.all([a.ready(), b.ready()]);

  // A shard that hangs gets no connections, and is restarted after a minute.
  const [hung] = await a.shards();
  process.kill(hung as number, 'SIGSTOP');
  const resume = (): unknown => execFile('kill', ['-CONT', `${hung}`], () => {});
  onTestFinished(() => void resume());
  for (let count = 0; count < 4; count++) {
    expect(await a.page('/healthz')).toBe('alive\n');
    // With only two machines, the other shard also becomes unready once it notices that half of the partitions have no quorum.
    expect(await a.page('/readyz')).toMatch(/^ready\n$|lack a quorum/);
    expect((await a.page('/metrics')).match(/^kindred_ready\{/gm)).toHaveLength(1);
    const { topology, channel } = clientsOf(`127.0.0.1:${portA}`);
    expect((await topology.getTopology({})).topology?.nodes).toHaveLength(4);
    channel.close();
  }
  expect(await a.page('/readyz?strict')).toContain('the shard is not responding');
  await expect.poll(() => a.output, poll).toContain('has not responded for 60 s; killing it');
  await Promise.all([a.ready(), b.ready()]);
  expect(await a.shards()).not.toContain(hung);

  // A machine that has been replaced exits instead of restarting its shards.
  const joining = [
    '--node',
    'c',
    '--member',
    `c@127.0.0.1:${portC}:${portC + 100}:${portC + 200}`,
    '--join',
    `127.0.0.1:${portA + 100}`,
  ];
  const c = new Machine(folder, portC, ...joining, '--shards', '2');
  await expect
    .poll(() => kindred('cluster', 'status'), { ...poll, interval: 1000 })
    .toContain('cluster plan --add c\n');
  expect(await c.page('/readyz')).toContain('waiting to be added');
  const planned = async () => JSON.parse(await kindred('cluster', 'plan', '--replace', 'b=c', '--json')).plan;
  const plan = await vi.waitFor(planned, { ...poll, interval: 1000 });
  expect(plan.members).toMatchObject([
    { id: 'a', copiesReceived: 0 },
    { id: 'b', copiesAfter: 0 },
    { id: 'c', copiesReceived: 16 },
  ]);
  await kindred('cluster', 'apply', plan.id, '--watch');
  expect(await b.exitCode).toBe(0);
  expect(b.output).not.toContain('restarting it');

  // The data directory determines the number of shards from now on.
  expect(await c.stop()).toBe(0);
  const changed = new Machine(folder, portC, ...joining, '--shards', '1');
  expect(await changed.exitCode).toBe(2);
  expect(changed.output).toContain('was written with 2 shards');
  const again = new Machine(
    folder,
    portC,
    ...joining,
    '--shards',
    'auto',
    '--set',
    `memory.budget_bytes=${2 ** 29}`,
  );
  await again.ready();
  expect(await again.page('/v1/buckets/default/keys/cart')).toContain('milk');

  const second = new Machine(folder, portA, '--node', 'a');
  expect(await second.exitCode).toBe(4);
  expect(await Promise.all([a.stop(), again.stop()])).toEqual([0, 0]);
});

test('a machine exits if its parent has ended before it started', async () => {
  const port = await freePortBase(3);
  const member = `a@127.0.0.1:${port}:${port + 100}:${port + 200}#2`;
  const flags = ['--exit-with-parent', '--engine', 'memory', '--member', member];
  // The program starts only after the channel has closed.
  const delay = 'data:text/javascript,await new Promise((resolve) => process.once("disconnect", resolve))';
  const child = spawn(process.execPath, ['--import', delay, program, 'server', ...flags], {
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
  onTestFinished(() => void child.kill('SIGTERM'));
  child.disconnect();
  expect(await once(child, 'exit')).toEqual([0, null]);
});

test('a stopping machine finishes a request that needs another of its shards', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-shards-'));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const port = await freePortBase(3);
  const members = [
    {
      id: 'a',
      host: '127.0.0.1',
      client_port: port,
      peer_port: port + 100,
      http_port: port + 200,
      shards: 2,
    },
  ];
  const settings = {
    cluster: { partitions: 16 },
    members,
    initial_cluster_state: 'new',
    timeouts: { drain_ms: 60_000 },
  };
  writeFileSync(join(folder, 'kindred.yaml'), JSON.stringify(withTolerantSettings(settings)));
  const machine = new Machine(folder, port, '--node', 'a', '--engine', 'memory');
  await machine.ready();
  const { keyValue, channel } = clientsOf(`127.0.0.1:${port}`);
  onTestFinished(() => channel.close());
  // The values fill the stream's buffers, so the batch reads most of them after the signal.
  const keys = Array.from({ length: 100 }, (_, number) => ({ key: Buffer.from(`k${number}`) }));
  for (const key of keys) await keyValue.put({ key, value: { data: Buffer.alloc(300_000) } });

  let found = 0;
  for await (const { index, result } of keyValue.batchGet({ keys })) {
    expect(result?.versions, `key ${index}`).toHaveLength(1);
    if (found++ > 0) continue;
    machine.process.kill('SIGTERM');
    await expect.poll(() => machine.output.match(/"reason":"SIGTERM"/g), poll).toHaveLength(2);
  }
  expect([found, await machine.exitCode]).toEqual([keys.length, 0]);
});
