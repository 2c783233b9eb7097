/**
 * `bench report` runs the benchmarks that fit into the given time, then writes a report with plots and tables to `bench/results/`. The report
 * uses the newest results of every command, including the slow ones that run separately (sizes, overload, scale, nodes and cassandra).
 */

import { mkdir, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { runCompare } from '../commands/compare.ts';
import { runLatency } from '../commands/latency.ts';
import { runMatrix, usualValueBytes } from '../commands/matrix.ts';
import { runPeers } from '../commands/peers.ts';
import { runYcsb } from '../commands/ycsb-run.ts';
import { newestResults, resultsDirectory, type Session, say } from '../session.ts';
import { longTables, plotsOf, type ReportResults, reportText } from './report-text.ts';

export interface ReportOptions {
  readonly minutes: number;
}

interface Section {
  readonly name: string;
  /** The expected duration on an idle machine, with the default time budget. */
  readonly seconds: number;
  /** `scale` multiplies the window lengths. It is 1 with the default time budget. */
  readonly run: (session: Session, scale: number) => Promise<number>;
}

const usualMinutes = 15;

/** In priority order. Sections that don't fit in the time budget are skipped. */
const sections: readonly Section[] = [
  {
    name: 'compare',
    seconds: 190,
    run: (session, scale) =>
      runCompare(session, {
        ...windows(1_200, scale),
        rounds: 5,
        lanes: 12,
        streams: 4,
        // The matrix covers larger values.
        chosen: (name) => !name.includes('KiB'),
      }),
  },
  {
    name: 'peers',
    seconds: 150,
    run: (session, scale) => runPeers(session, { ...windows(1_200, scale), rounds: 5, valueBytes: 100 }),
  },
  {
    name: 'latency',
    seconds: 160,
    run: (session, scale) =>
      runLatency(session, { ...windows(2_000, scale), shares: [0.1, 0.25, 0.5, 0.7, 0.85, 0.95] }),
  },
  {
    name: 'ycsb',
    seconds: 70,
    run: (session, scale) =>
      runYcsb(session, {
        ...windows(1_200, scale),
        rounds: 3,
        keys: 10_000,
        valueBytes: 100,
        connections: 12,
        inFlight: 8,
      }),
  },
  {
    name: 'matrix',
    seconds: 230,
    run: (session, scale) =>
      runMatrix(session, {
        ...windows(800, scale),
        rounds: 2,
        valueBytes: usualValueBytes,
        keys: [10_000, 100_000, 1_000_000],
      }),
  },
];

/** Returns the worst exit code of any section. */
export async function runReport(session: Session, { minutes }: ReportOptions): Promise<number> {
  const started = performance.now();
  const scale = minutes / usualMinutes;
  const leftOut: string[] = [];
  let worst = 0;
  for (const { name, seconds, run } of sections) {
    const leftSeconds = minutes * 60 - (performance.now() - started) / 1000;
    if (leftSeconds < seconds * scale) {
      leftOut.push(name);
      continue;
    }
    say(`\n== ${name} (at ${((performance.now() - started) / 60_000).toFixed(1)} min)`);
    try {
      worst = Math.max(worst, await run(session, scale));
    } catch (error) {
      // Continue with the remaining sections.
      say(`${name} ended early: ${(error as Error).message}`);
      worst = 1;
    }
  }
  for (const name of leftOut) say(`skipped ${name}; the report shows its latest results, if any`);
  await renderReport();
  return worst;
}

/** Writes the report, its plots and the page of long tables, replacing earlier ones. */
export async function renderReport(): Promise<void> {
  const results: ReportResults = {
    compare: await newestResults('compare'),
    peers: await newestResults('peers'),
    latency: await newestResults('latency'),
    ycsb: await newestResults('ycsb'),
    matrix: await newestResults('matrix'),
    sizes: await newestResults('sizes'),
    overload: await newestResults('overload'),
    scale: await newestResults('scale'),
    nodes: await newestResults('nodes'),
    cassandra: await newestResults('cassandra'),
  };
  const plots = plotsOf(results);
  await mkdir(resultsDirectory, { recursive: true });
  for (const { file, svg } of plots) await writeFile(join(resultsDirectory, file), svg);
  await writeFile(join(resultsDirectory, 'all-figures.md'), longTables(results));
  const text = reportText(
    results,
    plots.map(({ file, title }) => ({ title, path: file })),
  );
  const documentPath = join(resultsDirectory, 'report.md');
  await writeFile(
    documentPath,
    `# Benchmark report\n\n${text}\nSee [All figures](all-figures.md) for the long tables.\n`,
  );
  say(`written to ${documentPath}`);
}

const windowMsMin = 200;

function windows(windowMs: number, scale: number): { readonly warmUpMs: number; readonly windowMs: number } {
  return { warmUpMs: 500, windowMs: Math.max(windowMsMin, Math.round(windowMs * scale)) };
}
