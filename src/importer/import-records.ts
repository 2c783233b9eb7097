/** `kindred import` for the full records that `kindred export` writes. They are merged with the cluster's existing records. */

import { Readable } from 'node:stream';
import { clusterTimeMs } from '../backup/cluster-time.ts';
import { ImportRun, type ImportTotals } from '../backup/import-run.ts';
import { fileLines, linesOf } from '../backup/line-reader.ts';
import { requireOneCluster } from '../backup/one-cluster.ts';
import { recordBytes } from '../backup/record-json.ts';
import { IncompleteExport, type RecordLine, recordsOf } from '../backup/record-lines.ts';
import { grouped } from '../core/failure.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { asFailure } from '../toolkit/client/failure.ts';
import { CLIENT_EXIT } from '../toolkit/exit-code.ts';
import { recordsText } from '../toolkit/output/progress-line.ts';
import { clusterCommand, optionWords } from '../toolkit/output/suggested-command.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import type { CommandRun } from '../toolkit/run-command.ts';
import type { Input } from './input-text.ts';
import { type LifetimeTotals, lifetimesText, noLifetimes } from './lifetimes.ts';
import { pipedBytes } from './piped-input.ts';
import { withLifetimes } from './record-lifetimes.ts';
import type { ImportFlags } from './row-options.ts';

/** Returns the exit code. `piped` is set if format detection already opened standard input. Throws UsageError and CallFailure. */
export async function importRecords(
  run: CommandRun<ImportFlags>,
  files: readonly string[],
  piped: Input | undefined,
): Promise<number> {
  const { client, flags } = run;
  const { incomplete = false, skip = 0, bucket, group } = flags;
  // Validate files before sending anything. Piped input can only be validated as it is imported.
  if (!incomplete) for (const file of files) await checkFile(file);
  const stdinLines = () =>
    linesOf(piped === undefined ? pipedBytes(run) : Readable.from(piped.chunks), 'standard input');
  const sources =
    files.length > 0
      ? files.map((file) => ({ name: `${file}, `, lines: fileLines(file) }))
      : [{ name: '', lines: stdinLines() }];
  const lifetimes = noLifetimes();
  const readTime = async (): Promise<number> => (flags.dryRun === true ? Date.now() : await timeOf(client));
  const records = withLifetimes(recordsOf(sources, { incomplete, skip }), lifetimes, readTime);
  if (flags.dryRun === true) return await checkRecords(run, records, lifetimes);
  await requireOneCluster(client);
  const interrupted = run.catchInterrupt();
  const importRun = new ImportRun(client, records, {
    bucket,
    group,
    signal: interrupted,
    onProgress: ({ merged, failed }) => run.progress.show(() => recordsText(merged + failed)),
  });
  const { totals } = importRun;
  run.soFar = () =>
    totals.merged + totals.kept + totals.failed > 0 ? { ...totals, ...lifetimes, problem: null } : undefined;
  let problem: string | null = null;
  try {
    await importRun.run();
  } catch (error) {
    const isPipeInterrupted = interrupted.aborted && error instanceof UsageError && files.length === 0;
    if (error instanceof IncompleteExport) problem = error.message;
    else if (!isPipeInterrupted) {
      // Report rejected records now, because a resumed import skips them. With --json, they are listed in the error output.
      printTotals(run, totals, lifetimes);
      printResumeCommand(run, totals, files);
      throw error;
    }
  }
  run.print({ ...totals, ...lifetimes, problem }, () => printTotals(run, totals, lifetimes));
  if (problem !== null) run.note(`the export is incomplete: ${problem}`);
  if (interrupted.aborted) printResumeCommand(run, totals, files);
  const isWhole = problem === null && totals.failed === 0 && !interrupted.aborted;
  return isWhole ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

/** The time is needed only for the summary, so the local clock will do if the cluster doesn't report its time promptly. */
async function timeOf(client: ClusterClient): Promise<number> {
  const quick = client.withTimeouts({ timeoutMs: 2_000, keepaliveMs: 10_000 });
  const timeMs = await clusterTimeMs(quick)
    .catch(asFailure)
    .finally(() => quick.close());
  return typeof timeMs === 'number' ? timeMs : Date.now();
}

/** Decodes every record without sending anything, for a dry run. */
async function checkRecords(
  run: CommandRun<ImportFlags>,
  records: AsyncIterable<RecordLine>,
  lifetimes: LifetimeTotals,
): Promise<number> {
  const totals = { dryRun: true, records: 0, failed: 0, failures: [] as string[] };
  try {
    for await (const { text, place } of records) {
      try {
        recordBytes(text, undefined, run.flags.group);
        totals.records++;
      } catch (error) {
        const failure = `${place}: ${(error as Error).message}`;
        if (totals.failed++ < 10) totals.failures.push(failure);
        run.note(failure);
      }
    }
  } catch (error) {
    if (!(error instanceof IncompleteExport)) throw error;
    throw new UsageError(`the export is incomplete: ${error.message}`);
  }
  run.print({ ...totals, ...lifetimes }, () =>
    run.note(`dry run: would import ${recordsText(totals.records)}\n${lifetimesText(lifetimes, 'record')}`),
  );
  return totals.failed === 0 ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

async function checkFile(file: string): Promise<void> {
  try {
    for await (const _ of recordsOf([{ name: file, lines: fileLines(file) }]));
  } catch (error) {
    if (!(error instanceof IncompleteExport)) throw error;
    throw new UsageError(`${file} is incomplete: ${error.message}. To import it anyway, use --incomplete`);
  }
}

function printResumeCommand(
  run: CommandRun<ImportFlags>,
  { done }: ImportTotals,
  files: readonly string[],
): void {
  const { flags } = run;
  const skip = done + (flags.skip ?? 0);
  const options = optionWords({ ...flags, skip: skip || undefined }, 'bucket', 'group', 'incomplete', 'skip');
  run.note(
    `interrupted after ${recordsText(skip)}. To resume: ${clusterCommand(flags, 'import', ...files, ...options)}`,
  );
}

function printTotals(
  run: CommandRun,
  { merged, contained, kept, failed, failures }: ImportTotals,
  lifetimes: LifetimeTotals,
): void {
  run.note(`imported ${recordsText(merged)} (${grouped(contained)} already present)`);
  if (kept > 0) run.note(`skipped ${grouped(kept)} linearizable keys that already have a different value`);
  for (const failure of failures) run.note(failure);
  if (failed > 0) run.note(`failed to import ${recordsText(failed)}. The first failures are listed above`);
  run.note(lifetimesText(lifetimes, 'record'));
}
