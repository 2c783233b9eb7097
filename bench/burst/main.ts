/**
 * Compares each client's CPU time for 10,000 gets at once with that for the same gets with 256 in flight:
 * `node bench/burst/main.ts [CLIENT...]`. It fails if a burst costs more than twice as much.
 *
 * Each client's program reads the number of callers from a line, shares the gets among them, and prints an empty line.
 */

import { spawn } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { runOrThrow } from '../../tools/command.ts';
import type { CommandLine } from '../real-clients/install.ts';
import { endWithThisProcess } from '../targets/child-processes.ts';
import { stopCluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { cpuMicrosOf } from '../targets/server-process.ts';

const WARM_UP_ROUNDS = 2;
const ROUNDS = 10;
const RATIO_MAX = 2;

const here = import.meta.dirname;
const clients = join(here, '../../clients');
const built = join(here, '../real-clients/.installed/burst');

async function python(mode: string): Promise<CommandLine> {
  await runOrThrow(join(clients, 'python/run/setup'), []);
  return [join(clients, 'python/.venv/bin/python'), join(here, 'gets.py'), mode];
}

/** Each function builds a client's program, and returns its command. */
const programs: Readonly<Record<string, () => Promise<CommandLine>>> = {
  typescript: async () => [process.execPath, join(here, 'gets.ts')],
  python: () => python('threads'),
  'python-asyncio': () => python('asyncio'),
  go: async () => {
    await runOrThrow('go', [
      'build',
      '-C',
      join(clients, 'go'),
      '-o',
      join(built, 'go'),
      join(here, 'gets.go'),
    ]);
    return [join(built, 'go')];
  },
  java: async () => {
    await runOrThrow(join(clients, 'java/run/setup'), []);
    // The optimizing compiler's work would be charged to whichever round it overlaps.
    return [
      'java',
      '-XX:TieredStopAtLevel=1',
      '-cp',
      join(clients, 'java/testee/target/lib/*'),
      join(here, 'Gets.java'),
    ];
  },
  rust: async () => {
    const manifest = readFileSync(join(here, '../real-clients/rust/Cargo.toml'), 'utf8');
    writeFileSync(join(built, 'Cargo.toml'), manifest.replace('../../rust/main.rs', join(here, 'gets.rs')));
    copyFileSync(join(clients, 'rust/Cargo.lock'), join(built, 'Cargo.lock'));
    await runOrThrow('cargo', ['build', '--quiet', '--release', '--target-dir', 'target'], { folder: built });
    return [join(built, 'target/release/kindred-load')];
  },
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

mkdirSync(built, { recursive: true });
const commands = new Map<string, CommandLine>();
for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(programs)) {
  const build = programs[name];
  if (build === undefined)
    throw new Error(`unknown client "${name}"; choose from ${Object.keys(programs).join(', ')}`);
  commands.set(name, await build());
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
