/**
 * `node bench/commands/import.ts [ROWS] [DEV OPTIONS]` imports a generated CSV file (1,000,000 rows by default) into a new `kindred
 * dev` cluster with default settings. It reports the rate, the CPU time per row, and the command's peak memory compared with an
 * import of a tenth of the rows. Reading the nodes' CPU time requires Linux.
 */

import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { freePortBase } from '../../tools/free-ports.ts';
import { whole } from '../report/format.ts';
import { columnTable } from '../report/table.ts';

const rows = Number(process.argv[2] ?? 1_000_000);
const main = join(import.meta.dirname, '../..', 'bin', 'kindred.js');
const directory = mkdtempSync(join(tmpdir(), 'kindred-bench-import-'));
/** Makes the command print its own resource usage when it exits. */
const reportUsage = `data:text/javascript,process.on('exit',()=>console.error(JSON.stringify(process.resourceUsage())))`;

function writeCsv(path: string, count: number): void {
  appendFileSync(path, 'id,name,email,city,amount\n');
  for (let from = 0; from < count; from += 10_000) {
    const lines = Array.from({ length: Math.min(10_000, count - from) }, (_, at) => {
      const n = from + at;
      return `user-${n},"Name, ${n}",u${n}@example.com,Berlin,${(n * 7919) % 100_000}\n`;
    });
    appendFileSync(path, lines.join(''));
  }
}

/** Returns the CPU time of a process's children, in microseconds. */
function childrenCpuMicros(pid: number): number {
  const children = readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim().split(' ');
  return children.reduce((sum, child) => {
    const stat = readFileSync(`/proc/${child}/stat`, 'utf8');
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
    return sum + (Number(fields[11]) + Number(fields[12])) * 10_000;
  }, 0);
}

async function measure(count: number): Promise<string[]> {
  const file = join(directory, `${count}.csv`);
  writeCsv(file, count);
  const port = await freePortBase(3);
  const options = [
    '--data',
    join(directory, String(count)),
    '--port-base',
    String(port),
    '--log-level',
    'warn',
  ];
  const dev = spawn(process.execPath, [main, 'dev', ...options, ...process.argv.slice(3)], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(dev, 'exit');
  const kindred = (...words: string[]): Promise<{ stdout: string; stderr: string }> =>
    promisify(execFile)(process.execPath, [
      '--import',
      reportUsage,
      main,
      ...words,
      '-e',
      `127.0.0.1:${port}`,
    ]);
  try {
    for await (const line of createInterface(dev.stdout)) if (line.includes('Kindred is ready')) break;
    dev.stdout.resume();
    const before = childrenCpuMicros(dev.pid as number);
    const startedMs = performance.now();
    const { stderr } = await kindred('import', file);
    const seconds = (performance.now() - startedMs) / 1000;
    const nodesMicros = childrenCpuMicros(dev.pid as number) - before;
    const usage = JSON.parse(stderr.trim().split('\n').at(-1) as string) as NodeJS.ResourceUsage;
    const stored = Number.parseInt((await kindred('count')).stdout.replaceAll(',', ''), 10);
    if (stored !== count) throw new Error(`the bucket has ${stored} keys instead of ${count}`);
    return [
      count.toLocaleString('en'),
      seconds.toFixed(1),
      whole(count / seconds),
      ((usage.userCPUTime + usage.systemCPUTime) / count).toFixed(1),
      (nodesMicros / count).toFixed(1),
      (usage.maxRSS / 1024).toFixed(0),
    ];
  } finally {
    dev.kill('SIGTERM');
    await ended;
  }
}

try {
  const results = [await measure(Math.ceil(rows / 10)), await measure(rows)];
  const columns = [
    'rows',
    'seconds',
    'rows/s',
    'command, CPU us/row',
    'nodes, CPU us/row',
    'command, peak MiB',
  ];
  process.stdout.write(`${columnTable(columns, results)}\n`);
} finally {
  rmSync(directory, { recursive: true, force: true });
}
