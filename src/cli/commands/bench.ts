/** `kindred bench` is a quick check of a running cluster. For rigorous measurements, use `npm run bench`. */

import { type Command, Option } from 'commander';
import { ReadOptions, WriteOptions } from '../../gen/kindred/v1/types.ts';
import { type LoadResult, runLoad } from '../../load/load-run.ts';
import {
  addConnectionOptions,
  type ConnectionFlags,
  durabilityOption,
  LEVEL_NAMES,
  levelOption,
  parseCount,
  readOptionsOf,
  replicasOption,
  type StrengthFlags,
  writeOptionsOf,
} from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { parseDurationMs } from '../../toolkit/output/duration-text.ts';
import { plainTable } from '../../toolkit/output/table.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

interface BenchFlags extends ConnectionFlags, StrengthFlags {
  readonly bucket: string;
  readonly operation: 'put' | 'get' | 'both';
  readonly duration: string;
  readonly concurrency: number;
  readonly keys: number;
  readonly valueBytes: number;
  readonly durability?: string;
  readonly pipeline?: boolean;
}

const VALUE_BYTES_MAX = 1024 * 1024;
const CONCURRENCY_MAX = 10_000;
/** The maximum for `--duration`. A much longer duration would overflow Node's timers. */
const DURATION_MS_MAX = 3_600_000;

export function addBenchCommand(program: Command, context: CommandContext): void {
  addConnectionOptions(
    program
      .command('bench')
      .description('run a short benchmark against a cluster')
      .addHelpText('after', '\nThe benchmark writes to the keys "bench-0", "bench-1" and so on.'),
  )
    .option('-b, --bucket <name>', 'bucket to use', 'default')
    .addOption(
      new Option('-o, --operation <kind>', 'operation to measure; "both" runs puts and then gets')
        .choices(['put', 'get', 'both'])
        .default('both'),
    )
    .option('--duration <duration>', 'how long to measure each operation', '5s')
    .option(
      '--concurrency <count>',
      'total number of operations in flight across all endpoints',
      parseCount,
      64,
    )
    .option('--keys <count>', 'number of distinct keys', parseCount, 10_000)
    .option('--value-bytes <count>', 'size of each value in bytes', parseCount, 100)
    .option('--pipeline', 'use one stream per endpoint instead of one call per operation')
    .addOption(levelOption("consistency level (default: the bucket's setting)", LEVEL_NAMES))
    .addOption(replicasOption())
    .addOption(durabilityOption("durability of the puts (default: the bucket's setting)"))
    .action(clientAction(context, bench));
}

async function bench(run: CommandRun<BenchFlags>): Promise<number> {
  const { client, flags } = run;
  const durationMs = parseDurationMs(flags.duration, '--duration');
  if (durationMs > DURATION_MS_MAX) throw new UsageError('--duration must be at most 1h');
  if (flags.valueBytes > VALUE_BYTES_MAX)
    throw new UsageError(`--value-bytes must be at most ${VALUE_BYTES_MAX}`);
  if (flags.concurrency > CONCURRENCY_MAX)
    throw new UsageError(`--concurrency must be at most ${CONCURRENCY_MAX}`);
  const operations = flags.operation === 'both' ? (['put', 'get'] as const) : ([flags.operation] as const);
  if (flags.level === 'any' && operations.some((one) => one === 'get')) {
    throw new UsageError('--level any is for writes only: add --operation put');
  }
  const strength = { ...flags, base64: false, hex: false, context: '' };
  const results: LoadResult[] = [];
  for (const operation of operations) {
    const readOptions = operation === 'get' ? readOptionsOf(strength) : ReadOptions.create();
    // Omit the request ID. Otherwise, every put would be treated as a retry of the same write.
    const writeOptions =
      operation === 'put'
        ? { ...writeOptionsOf(strength), requestId: new Uint8Array() }
        : WriteOptions.create();
    const pipeline = flags.pipeline === true;
    results.push(
      await runLoad(client, { ...flags, operation, durationMs, readOptions, writeOptions, pipeline }),
    );
  }
  run.print({ results }, benchText(results, flags));
  const failed = results.some((result) => Object.keys(result.failures).length > 0);
  return failed ? CLIENT_EXIT.failed : CLIENT_EXIT.ok;
}

function benchText(results: readonly LoadResult[], flags: BenchFlags): string {
  const ms = (value: number): string => `${value.toFixed(2)} ms`;
  const rows = results.map(({ operation, operations, perSecond, latencyMs, failures }) => [
    operation,
    String(operations),
    perSecond.toFixed(0),
    ms(latencyMs.p50),
    ms(latencyMs.p99),
    ms(latencyMs.p999),
    ms(latencyMs.max),
    String(Object.values(failures).reduce((sum, count) => sum + count, 0)),
  ]);
  const how = flags.pipeline === true ? 'pipelined' : 'unary';
  const what = `${how}, ${flags.concurrency} in flight, ${flags.valueBytes}-byte values, level ${flags.level ?? flags.replicas ?? 'set by the bucket'}`;
  const failures = results.flatMap((result) =>
    Object.entries(result.failures).map(([name, count]) => `  ${result.operation}: ${count} x ${name}\n`),
  );
  return [
    `${what}\n`,
    plainTable(['operation', 'count', 'ops/s', 'p50', 'p99', 'p99.9', 'max', 'failed'], rows),
    ...failures,
  ].join('');
}
