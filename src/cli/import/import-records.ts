/** `kindred import` for the full records that `kindred export` writes. They are merged into what the cluster holds. */

import { Readable } from 'node:stream';
import { grouped } from '../../core/coordinator/failure.ts';
import type { ClusterClient } from '../client/client.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { ImportRun, type ImportTotals, type RecordLine } from '../export/import-run.ts';
import { fileLines, linesOf } from '../export/line-reader.ts';
import { recordBytes } from '../export/record-json.ts';
import { ExportCheck, IncompleteExport } from '../export/record-lines.ts';
import { Interrupt } from '../interrupt.ts';
import { ProgressLine, recordsText } from '../output/progress-line.ts';
import { clusterCommand } from '../output/suggested-command.ts';
import { type Terminal, UsageError } from '../output/terminal.ts';
import type { Input } from './input-text.ts';
import type { ImportFlags } from './row-options.ts';

/**
 * Returns the exit code. `piped`: standard input, if format detection has started to read it. `onBegin` receives a function that
 * returns the JSON result so far. Throws UsageError and CallFailure.
 */
export async function importRecords(
  client: ClusterClient,
  { files, piped }: { readonly files: readonly string[]; readonly piped: Input | undefined },
  flags: ImportFlags,
  terminal: Terminal,
  onBegin: (soFar: () => object | undefined) => void,
): Promise<number> {
  const { incomplete = false, skip = 0, bucket, json } = flags;
  // Before anything is sent. What comes through a pipe can be checked only on its way.
  if (!incomplete) for (const file of files) await checkFile(file);
  const sources =
    files.length > 0
      ? files.map((file) => ({ name: `${file}, `, lines: fileLines(file) }))
      : [
          {
            name: '',
            lines: linesOf(
              piped === undefined ? terminal.stdin : Readable.from(piped.chunks),
              'standard input',
            ),
          },
        ];
  if (flags.dryRun === true)
    return await checkRecords(recordsOf(sources, { incomplete, skip }), flags, terminal);
  const interrupt = new Interrupt();
  const progress = new ProgressLine(terminal, json);
  const run = new ImportRun(client, recordsOf(sources, { incomplete, skip }), {
    bucket,
    signal: interrupt.signal,
    onProgress: ({ merged, failed }) => progress.show(() => recordsText(merged + failed)),
  });
  const { totals } = run;
  onBegin(() => (totals.merged + totals.kept + totals.failed > 0 ? { ...totals, problem: null } : undefined));
  let problem: string | undefined;
  try {
    await run.run();
  } catch (error) {
    if (error instanceof IncompleteExport) problem = error.message;
    else {
      progress.clear();
      // Resuming skips the records that were rejected, so they must be named now. With --json, the error document names them.
      if (json !== true) tellEnd(run.totals, problem, flags, terminal);
      tellResume(run.totals, files, flags, terminal);
      throw error;
    }
  } finally {
    interrupt.release();
    progress.clear();
  }
  tellEnd(run.totals, problem, flags, terminal);
  if (interrupt.signal.aborted) tellResume(run.totals, files, flags, terminal);
  const isWhole = problem === undefined && run.totals.failed === 0 && !interrupt.signal.aborted;
  return isWhole ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

/** A dry run: decodes every record, and sends nothing. */
async function checkRecords(
  records: AsyncIterable<RecordLine>,
  { json }: ImportFlags,
  terminal: Terminal,
): Promise<number> {
  const totals = { dryRun: true, records: 0, failed: 0, failures: [] as string[] };
  try {
    for await (const { text, place } of records) {
      try {
        recordBytes(text, undefined);
        totals.records++;
      } catch (error) {
        const failure = `${place}: ${(error as Error).message}`;
        if (totals.failed++ < 10) totals.failures.push(failure);
        if (json !== true) terminal.err(`${failure}\n`);
      }
    }
  } catch (error) {
    if (!(error instanceof IncompleteExport)) throw error;
    throw new UsageError(`the export is not whole: ${error.message}`);
  }
  if (json === true) terminal.out(`${JSON.stringify(totals)}\n`);
  else terminal.err(`dry run: would import ${recordsText(totals.records)}\n`);
  return totals.failed === 0 ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

async function checkFile(file: string): Promise<void> {
  const check = new ExportCheck();
  try {
    for await (const line of fileLines(file)) check.next(line);
    check.finish();
  } catch (error) {
    if (!(error instanceof IncompleteExport)) throw error;
    throw new UsageError(`${file} is not whole: ${error.message}. To take it as it is: --incomplete`);
  }
}

/** Throws IncompleteExport behind the last record of an export that is not whole. */
async function* recordsOf(
  sources: readonly { readonly name: string; readonly lines: AsyncIterable<string> }[],
  { incomplete, skip }: { readonly incomplete: boolean; readonly skip: number },
): AsyncGenerator<RecordLine, void, undefined> {
  let records = 0;
  for (const { name, lines } of sources) {
    const check = new ExportCheck();
    let number = 0;
    for await (const text of lines) {
      number++;
      const isRecord = incomplete ? isRecordLine(text) : check.next(text);
      if (isRecord && ++records > skip) yield { text, place: `${name}line ${number}` };
    }
    if (!incomplete) check.finish();
  }
}

function isRecordLine(text: string): boolean {
  return !/^\s*\{\s*"(kindredExport|end)"\s*:/.test(text);
}

function tellResume(
  { done }: ImportTotals,
  files: readonly string[],
  flags: ImportFlags,
  terminal: Terminal,
): void {
  if (flags.json === true) return;
  const skip = done + (flags.skip ?? 0);
  const options = [
    ...(flags.bucket === undefined ? [] : ['--bucket', flags.bucket]),
    ...(flags.incomplete === true ? ['--incomplete'] : []),
    ...(skip === 0 ? [] : ['--skip', String(skip)]),
  ];
  terminal.err(
    `interrupted after ${recordsText(skip)}. To resume: ${clusterCommand(flags, 'import', ...files, ...options)}\n`,
  );
}

function tellEnd(
  { merged, contained, kept, failed, failures, done }: ImportTotals,
  problem: string | undefined,
  flags: ImportFlags,
  terminal: Terminal,
): void {
  if (flags.json === true) {
    terminal.out(
      `${JSON.stringify({ merged, contained, kept, failed, failures, done, problem: problem ?? null })}\n`,
    );
    return;
  }
  terminal.err(`imported ${recordsText(merged)}, already there: ${grouped(contained)}\n`);
  if (kept > 0)
    terminal.err(`${grouped(kept)} keys of linearizable buckets have another value by now, which stays\n`);
  for (const failure of failures) terminal.err(`${failure}\n`);
  if (failed > 0) terminal.err(`not imported: ${recordsText(failed)}. The first of them are above\n`);
  if (problem !== undefined) terminal.err(`the export is not whole: ${problem}\n`);
}
