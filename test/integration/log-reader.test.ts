/**
 * Nodes keep serving regardless of what happens to their log reader or their terminal.
 *
 * @module-tag slow
 */

import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { closeSync, constants, mkdtempSync, openSync, readSync, rmSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, expect, test } from 'vitest';
import { freePortBase } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { clientsOf } from '../support/grpc/client-port.ts';

const folder = mkdtempSync(join(tmpdir(), 'kindred-log-reader-'));
const processes: ChildProcess[] = [];
const pollOptions = { timeout: 60_000, interval: 50 };

afterEach(async () => {
  for (const child of processes.splice(0)) {
    if (child.exitCode !== null || child.signalCode !== null) continue;
    child.kill('SIGKILL');
    await new Promise((resolve) => child.once('exit', resolve));
  }
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** Reads a log through a named pipe. The reader can stall, disconnect and reconnect. */
class LogReader {
  readonly #path: string;
  #fd: number;
  text = '';

  constructor(name: string) {
    this.#path = join(folder, name);
    execFileSync('mkfifo', [this.#path]);
    this.#fd = openSync(this.#path, constants.O_RDWR | constants.O_NONBLOCK);
  }

  /** Starts `kindred` with stdout and stderr on the pipe. */
  start(args: readonly string[]): ChildProcess {
    const fd = openSync(this.#path, constants.O_WRONLY);
    const child = spawn(process.execPath, [program, ...args], { stdio: ['ignore', fd, fd] });
    closeSync(fd);
    processes.push(child);
    return child;
  }

  /** Fills the pipe, as if the reader had stalled. */
  stall(): void {
    for (const chunk of ['x'.repeat(4096), 'x']) untilNothingMoves(() => writeSync(this.#fd, chunk));
  }

  read(): string {
    const buffer = Buffer.alloc(64 * 1024);
    untilNothingMoves(() => {
      const length = readSync(this.#fd, buffer);
      this.text += buffer.toString('utf8', 0, length);
    });
    return this.text;
  }

  leave(): void {
    closeSync(this.#fd);
  }

  comeBack(): void {
    this.#fd = openSync(this.#path, constants.O_RDWR | constants.O_NONBLOCK);
  }
}

function untilNothingMoves(move: () => void): void {
  try {
    for (;;) move();
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
  }
}

async function isReady(port: number): Promise<boolean> {
  try {
    return (await fetch(`http://127.0.0.1:${port}/readyz`, { signal: AbortSignal.timeout(1_000) })).ok;
  } catch {
    return false; // not listening yet
  }
}

/** Writes two siblings, which makes the node log a warning. */
async function putSiblings(port: number): Promise<void> {
  const { keyValue, channel } = clientsOf(`127.0.0.1:${port}`);
  const key = { key: Buffer.from('k') };
  const put = { key, value: { data: Buffer.from('v') }, causality: { $case: 'blind', value: 2 } } as const;
  await keyValue.put(put);
  await keyValue.put(put);
  expect((await keyValue.get({ key })).versions).toHaveLength(2);
  channel.close();
}

const warnOfTwo = ['--set', 'buckets=[{name: default, siblings_warn: 2}]'];

const readerTest = 'keeps serving while the log reader stalls, disconnects and reconnects';

testWithAndWithoutShards(`${readerTest}: one node, JSON`, {}, (shards) =>
  disturbReader(`json-${shards}`, (member) => [
    'server',
    '--member',
    `${member}#${shards}`,
    '--log-format',
    'json',
  ]),
);

test.each([
  ['one node, pretty', (member: string) => ['server', '--member', member, '--log-format', 'pretty']],
  ['several nodes per host', (member: string) => ['server', '--nodes', 'n1', '--member', `${member}/host`]],
  ['dev', (_: string, base: number) => ['dev', '--nodes', '1', '--port-base', `${base}`, '--ephemeral']],
])(`${readerTest}: %s`, disturbReader);

async function disturbReader(
  name: string,
  argumentsOf: (member: string, base: number) => string[],
): Promise<void> {
  const base = await freePortBase(3);
  const reader = new LogReader(name);
  reader.stall();
  const args = argumentsOf(`n1@127.0.0.1:${base}:${base + 100}:${base + 200}`, base);
  if (args[0] === 'server') args.push('--engine', 'memory', '--set=initial_cluster_state=new');
  const child = reader.start([...args, ...warnOfTwo]);
  const ended = new Promise((resolve) => child.once('exit', (code, signal) => resolve(code ?? signal)));
  await expect.poll(() => isReady(base + 200), pollOptions).toBe(true);
  await expect.poll(() => reader.read(), pollOptions).toContain('serves clients');

  reader.leave();
  await putSiblings(base);
  await expect.poll(() => isReady(base + 200), pollOptions).toBe(true);
  reader.comeBack();
  await expect.poll(() => reader.read(), pollOptions).toContain('a key has 2 siblings');

  reader.stall();
  // A closing terminal sends SIGHUP. A process without a terminal, as under nohup, must ignore it. Otherwise SIGTERM would count as
  // the second signal, which exits immediately with a different code.
  child.kill('SIGHUP');
  child.kill('SIGTERM');
  expect(await ended).toBe(0);
}

test('a node counts the log lines that its parent lost, and exits with a failure if the parent dies', async () => {
  const base = await freePortBase(1);
  const member = `n1@127.0.0.1:${base}:${base + 100}:${base + 200}`;
  const child = spawn(
    process.execPath,
    [
      program,
      'server',
      '--exit-with-parent',
      '--engine',
      'memory',
      '--member',
      member,
      '--set=initial_cluster_state=new',
    ],
    { stdio: ['ignore', 'ignore', 'ignore', 'ipc'] },
  );
  processes.push(child);
  const ended = new Promise((resolve) => child.once('exit', resolve));
  await expect.poll(() => isReady(base + 200), pollOptions).toBe(true);
  child.send({ logLinesLost: 7 });
  const metrics = async (): Promise<string> =>
    await (await fetch(`http://127.0.0.1:${base + 200}/metrics`)).text();
  await expect.poll(metrics, pollOptions).toContain('kindred_log_lines_lost_total 7\n');
  child.disconnect();
  expect(await ended).toBe(1);
});
