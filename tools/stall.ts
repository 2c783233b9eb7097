/**
 * Runs a command while pausing its processes at random, as a busy machine would. A real-time test that fails under it has a race.
 *
 *     node tools/stall.ts [--ms 1500] -- npx vitest run test/integration/cli.test.ts
 *
 * `--ms` is the longest pause. Only the command and its descendants are paused. A test that pauses its own nodes may fail without a
 * race, because the end of a pause also resumes a node that the test stopped during it.
 */

import { execFileSync, spawn } from 'node:child_process';
import { randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { ms: { type: 'string', default: '1500' } },
});
const pauseMsMax = Number(values.ms);
const [command, ...args] = positionals;
if (command === undefined || !Number.isSafeInteger(pauseMsMax) || pauseMsMax < 1) {
  console.error('usage: node tools/stall.ts [--ms MILLISECONDS] -- COMMAND...');
  process.exit(2);
}

const child = spawn(command, args, { stdio: 'inherit' });
let paused: number[] = [];
let pauses = 0;
child.once('exit', (code) => {
  console.error(`stall: ${pauses} pauses of up to ${pauseMsMax} ms`);
  process.exit(code ?? 1);
});
process.once('exit', () => signalAll(paused, 'SIGCONT'));
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => child.kill(signal));

for (;;) {
  await sleep(randomInt(2 * pauseMsMax));
  // Half of the pauses hit every process, like a stalled host. The others hit only some, like an unfair scheduler.
  const hitsAll = randomInt(2) === 0;
  paused = runningTree(child.pid as number).filter(() => hitsAll || randomInt(3) === 0);
  if (paused.length > 0) pauses++;
  signalAll(paused, 'SIGSTOP');
  await sleep(randomInt(pauseMsMax));
  signalAll(paused.splice(0), 'SIGCONT');
}

/** Returns the process and its descendants, except for those that are already stopped. */
function runningTree(root: number): number[] {
  const table = execFileSync('ps', ['-A', '-o', 'pid=', '-o', 'ppid=', '-o', 'stat='], { encoding: 'utf8' });
  const rows = table.split('\n').map((line) => line.trim().split(/ +/));
  const tree = new Set([root]);
  for (const member of tree)
    for (const [pid, parent] of rows) if (Number(parent) === member) tree.add(Number(pid));
  for (const [pid, , state] of rows) if (state?.startsWith('T')) tree.delete(Number(pid));
  return [...tree];
}

function signalAll(pids: readonly number[], signal: NodeJS.Signals): void {
  for (const pid of pids) {
    try {
      process.kill(pid, signal);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error;
    }
  }
}
