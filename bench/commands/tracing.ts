/** `bench tracing` measures the cost of tracing. It sends the same load to three clusters in turn, through a real client library. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { join } from 'node:path';
import { install, type Language } from '../real-clients/install.ts';
import {
  type Figures,
  LoadProgram,
  medianFigures,
  storedValueBytes,
  uniformJob,
} from '../real-clients/load-program.ts';
import { percent, whole } from '../report/format.ts';
import { median } from '../report/median.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { fill } from './load.ts';

export interface TracingOptions {
  readonly client: Language;
  readonly rounds: number;
  readonly windowMs: number;
  readonly warmUpMs: number;
}

interface Variant {
  readonly name: string;
  readonly program: LoadProgram;
  readonly rounds: Figures[];
}

const keys = 10_000;
const ratios = { off: 0, '1%': 0.01, '100%': 1 };

/** Returns exit code 1 if a call failed, or if a cluster that traces exported nothing. */
export async function runTracing(session: Session, options: TracingOptions): Promise<number> {
  const installation = await install(options.client);
  if (installation.kind !== 'installed') {
    notify(installation.advice);
    return 1;
  }
  using cleanup = new DisposableStack();
  const exportedBytes = new Map<string, number>();
  const collector = await startCollector(cleanup, exportedBytes);
  const load = { bucket: 'default', keys };
  const variants: Variant[] = [];
  for (const [name, ratio] of Object.entries(ratios)) {
    const environment = {
      OTEL_TRACES_EXPORTER: ratio === 0 ? 'none' : 'otlp',
      OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: `${collector}/${ratio}`,
      OTEL_TRACES_SAMPLER: 'parentbased_traceidratio',
      OTEL_TRACES_SAMPLER_ARG: String(ratio),
    };
    const directory = join(session.directory, `tracing-${ratio}`);
    const cluster = await session.own(name, () =>
      startKindred({ directory, engine: session.engine, environment }),
    );
    await fill(cluster, { target: 'kindred', keys, valueBytes: storedValueBytes });
    const program = cleanup.use(new LoadProgram(installation.command, 'kindred', cluster));
    await program.warmUp(session.directory, { ...load, seconds: options.warmUpMs / 1000 });
    variants.push({ name, program, rounds: [] });
  }
  for (let round = 1; round <= options.rounds; round++) {
    for (const { name, program, rounds } of round % 2 === 0 ? variants.toReversed() : variants) {
      const figures = await program.run(
        uniformJob(session.directory, { ...load, seconds: options.windowMs / 1000 }),
      );
      rounds.push(figures);
      notify(`round ${round} of ${options.rounds}: ${name}: ${whole(figures.perSecond)}/s`);
    }
  }
  say(
    `\n64 callers of the ${options.client} client, half gets and half puts; medians of ${options.rounds} rounds\n`,
  );
  say(tableOf(variants));
  const results = variants.map(({ name, rounds }) => ({ name, rounds }));
  await session.keepResults('tracing', {
    options,
    results,
    exportedBytes: Object.fromEntries(exportedBytes),
  });
  const problems = [
    ...variants.map(({ rounds }) => medianFigures(rounds).firstError).filter((error) => error !== ''),
    ...Object.entries(ratios)
      .filter(([, ratio]) => ratio > 0 && !exportedBytes.has(`/${ratio}`))
      .map(([name]) => `the cluster that samples ${name} exported no spans`),
  ];
  for (const problem of problems) say(problem);
  return problems.length === 0 ? 0 : 1;
}

/** Starts a collector that only counts bytes by path, because a real one would compete with the nodes for CPU. Returns its URL. */
async function startCollector(cleanup: DisposableStack, bytes: Map<string, number>): Promise<string> {
  const server = createServer((request, response) => {
    const path = request.url ?? '';
    request.on('data', (chunk: Buffer) => bytes.set(path, (bytes.get(path) ?? 0) + chunk.length));
    request.on('end', () => response.end());
  }).listen(0, '127.0.0.1');
  cleanup.defer(() => server.close().closeAllConnections());
  await once(server, 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Compares each round with the same round of the first variant, so that slow changes in the machine's speed cancel out. */
function tableOf(variants: readonly Variant[]): string {
  const baseline = variants[0]?.rounds ?? [];
  const rows = variants.map(({ name, rounds }) => {
    const { perSecond, p99Ms, serverMicros, nodeMiB } = medianFigures(rounds);
    const relative = (figure: 'perSecond' | 'serverMicros'): string =>
      percent(median(rounds.map((each, round) => each[figure] / (baseline[round] as Figures)[figure])));
    const cpu = [serverMicros.toFixed(1), relative('serverMicros')];
    return [name, '', whole(perSecond), relative('perSecond'), ...cpu, p99Ms.toFixed(1), whole(nodeMiB)];
  });
  return columnTable(['tracing', '', 'ops/s', 'of off', 'CPU us/op', 'of off', 'p99 ms', 'node MiB'], rows);
}
