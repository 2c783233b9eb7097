/**
 * Compares each client's CPU time for 10,000 gets at once with that for the same gets with 256 in flight:
 * `node bench/burst/main.ts [CLIENT...]`. It fails if a burst costs more than twice as much.
 *
 * Each client's program reads the number of callers from a line, shares the gets among them, and prints an empty line.
 */

import { spawn } from 'node:child_process';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import type { AnyLanguage, CommandLine } from '../real-clients/install.ts';
import { buildSingleFile } from '../real-clients/single-file.ts';
import { endWithThisProcess } from '../targets/child-processes.ts';
import { stopCluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { cpuMicrosOf } from '../targets/server-process.ts';

const WARM_UP_ROUNDS = 2;
const ROUNDS = 10;
const RATIO_MAX = 2;

const build = (language: AnyLanguage, file: string): Promise<CommandLine> =>
  buildSingleFile(language, join(import.meta.dirname, file));

/** Each function builds a client's program, and returns its command. */
const programs: Readonly<Record<string, () => Promise<CommandLine>>> = {
  typescript: () => build('typescript', 'gets.ts'),
  python: async () => [...(await build('python', 'gets.py')), 'threads'],
  'python-asyncio': async () => [...(await build('python', 'gets.py')), 'asyncio'],
  go: () => build('go', 'gets.go'),
  java: () => build('java', 'Gets.java'),
  rust: () => build('rust', 'gets.rs'),
};

/** Returns the mean CPU time in milliseconds with 256 callers, and with 10,000. */
async function measure([program, ...args]: CommandLine, endpoints: string): Promise<[number, number]> {
  const child = spawn(program, [...args, endpoints], { stdio: ['pipe', 'pipe', 'inherit'] });
  endWithThisProcess(child);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const cpuMs = (): number => (cpuMicrosOf(child.pid as number) ?? Number.NaN) / 1000;
  const costMs = async (callers: number): Promise<number> => {
    const beforeMs = cpuMs();
    child.stdin.write(`${callers}\n`);
    if ((await lines.next()).done) throw new Error(`${program} failed`);
    return cpuMs() - beforeMs;
  };
  const [steady, burst]: [number[], number[]] = [[], []];
  for (let round = 0; round < WARM_UP_ROUNDS + ROUNDS; round++) {
    steady.push(await costMs(256));
    burst.push(await costMs(10_000));
  }
  child.stdin.end();
  // The kernel counts in steps of 10 ms, which is too coarse for a median.
  const mean = (all: number[]): number => all.slice(WARM_UP_ROUNDS).reduce((sum, one) => sum + one) / ROUNDS;
  return [mean(steady), mean(burst)];
}

const commands = new Map<string, CommandLine>();
for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(programs)) {
  const program = programs[name];
  if (program === undefined)
    throw new Error(`unknown client "${name}"; choose from ${Object.keys(programs).join(', ')}`);
  commands.set(name, await program());
}
using directory = mkdtempDisposableSync(join(tmpdir(), 'kindred-burst-'));
const cluster = await startKindred({ directory: directory.path, engine: 'lsm' });
try {
  for (const [name, command] of commands) {
    const [steadyMs, burstMs] = await measure(command, cluster.endpoints.join(','));
    const ratio = burstMs / steadyMs;
    console.log(
      `${name}: ${steadyMs.toFixed(0)} ms with 256 in flight, ${burstMs.toFixed(0)} ms at once, ${ratio.toFixed(2)} times`,
    );
    if (!(ratio <= RATIO_MAX)) process.exitCode = 1;
  }
} finally {
  await stopCluster(cluster);
}
