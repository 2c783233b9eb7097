/**
 * Sends real signals to a `kindred lock` process, and checks that its job doesn't outlive the lock.
 *
 * @module-tag slow
 */

import { type ChildProcess, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { expect, onTestFinished, test } from 'vitest';
import { useScriptedNode } from '../../test/support/fakes/scripted-node.ts';
import { mainPath } from '../toolkit/main-path.ts';

const { node } = useScriptedNode();
const isLinux = process.platform === 'linux';
const patiently = { timeout: 20_000 };
/** Prints the IDs of a child process and of the shell. */
const parentAndChild = 'sleep 100 & echo $! $$; wait';

function isRunning(pid: number): boolean {
  return /^[^Z]/.test(spawnSync('ps', ['-o', 'state=', '-p', String(pid)], { encoding: 'utf8' }).stdout);
}

/** Resolves when `script` has printed a line of process IDs. */
async function hold(script: string, ttl = '60s'): Promise<{ holder: ChildProcess; pids: number[] }> {
  node.responses.put = () => ({ applied: true, revision: 7 });
  const args = [mainPath, 'lock', 'job', '-e', node.endpoint, '--ttl', ttl, '--', 'sh', '-c', script];
  const holder = spawn(process.execPath, args, { detached: true });
  const [line] = (await once(createInterface({ input: holder.stdout }), 'line')) as [string];
  const pids = line.split(' ').map(Number);
  onTestFinished(() => {
    holder.kill('SIGKILL');
    for (const pid of pids.filter(isRunning)) process.kill(pid, 'SIGKILL');
  });
  return { holder, pids };
}

test.each(['SIGQUIT', 'SIGINT'] as const)('%s stops the job and releases the lock', async (signal) => {
  const { holder, pids } = await hold(`ulimit -c 0; ${parentAndChild}`);
  holder.kill(signal);
  await once(holder, 'exit');
  expect(pids.filter(isRunning)).toEqual([]);
  expect(node.asked.deletes).toHaveLength(1);
});

test('SIGUSR1 reaches the command', async () => {
  const { holder } = await hold(`trap 'kill $!; exit 42' USR1; ${parentAndChild}`);
  holder.kill('SIGUSR1');
  expect(await once(holder, 'exit')).toEqual([42, null]);
});

test.runIf(isLinux)('SIGKILL stops the job, including a process whose parent has exited', async () => {
  const { holder, pids } = await hold('echo $(sleep 100 >/dev/null & echo $!) $$; exec sleep 100');
  holder.kill('SIGKILL');
  await expect.poll(() => pids.filter(isRunning), patiently).toEqual([]);
});

test('a job that ignores SIGTERM is killed while kindred is suspended', async () => {
  const { holder, pids } = await hold(`trap '' TERM; ${parentAndChild}`, '3s');
  holder.kill('SIGSTOP');
  await expect.poll(() => pids.filter(isRunning), patiently).toEqual([]);
  holder.kill('SIGCONT');
  expect(await once(holder, 'exit')).toEqual([137, null]);
});

test.runIf(isLinux)('a watchdog that is killed is replaced', async () => {
  const { holder, pids } = await hold(parentAndChild);
  const watchdog = (): number =>
    Number(spawnSync('pgrep', ['-P', String(holder.pid), '-x', 'lock-watchdog']).stdout);
  const first = watchdog();
  expect(first).toBeGreaterThan(0);
  process.kill(first, 'SIGKILL');
  await expect.poll(() => [0, first].includes(watchdog()), patiently).toBe(false);
  holder.kill('SIGKILL');
  await expect.poll(() => pids.filter(isRunning), patiently).toEqual([]);
});

test.runIf(isLinux)('the lock is held until background processes exit, but not for a daemon', async () => {
  const { holder, pids } = await hold('setsid sleep 100 & daemon=$!; sleep 100 & echo $daemon $!');
  const [daemon, background] = pids as [number, number];
  const [note] = await once(holder.stderr as NodeJS.ReadableStream, 'data');
  expect(String(note)).toContain(`(PID ${background})`);
  expect(node.asked.deletes).toEqual([]);
  process.kill(background);
  expect(await once(holder, 'exit')).toEqual([0, null]);
  expect([node.asked.deletes.length, isRunning(daemon)]).toEqual([1, true]);
});

test.runIf(isLinux)('the lock is held for an orphaned process that has cleared its environment', async () => {
  // The command substitution ends once the process has closed its output, which it does after it has cleared its environment.
  const { holder, pids } = await hold(`echo $(env -i /bin/sh -c 'exec sleep 100 >/dev/null' & echo $!)`);
  const [note] = await Promise.race([
    once(holder.stderr as NodeJS.ReadableStream, 'data'),
    once(holder, 'exit'),
  ]);
  expect(String(note)).toContain(`(PID ${pids[0]})`);
  holder.kill('SIGKILL');
  await expect.poll(() => pids.filter(isRunning), patiently).toEqual([]);
});
