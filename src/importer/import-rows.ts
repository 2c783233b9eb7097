import { grouped } from '../core/failure.ts';
import { loadHash64 } from '../env/xxhash.ts';
import { BucketServiceDefinition, ConflictPolicy } from '../gen/kindred/v1/bucket.ts';
import { TopologyServiceDefinition } from '../gen/kindred/v1/topology.ts';
import { BlindWrite } from '../gen/kindred/v1/types.ts';
import { tuneGarbageCollection } from '../server/garbage-collection.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import { CLIENT_EXIT } from '../toolkit/exit-code.ts';
import { previewValue } from '../toolkit/output/bytes-text.ts';
import { durationMsOf, parseDurationMs } from '../toolkit/output/duration-text.ts';
import { clusterCommand, optionWords } from '../toolkit/output/suggested-command.ts';
import { previewLength } from '../toolkit/output/terminal.ts';
import type { CommandRun } from '../toolkit/run-command.ts';
import { BulkWriter, type WriteTarget } from './bulk-writer.ts';
import { type Input, openFile } from './input-text.ts';
import { lifetimesText } from './lifetimes.ts';
import { rowsText } from './row.ts';
import { RowImport } from './row-import.ts';
import { type Entry, keyNamesOf, keyText } from './row-mapping.ts';
import { checkExpiryOptions, type ImportFlags, rowArguments } from './row-options.ts';
import { SEEN_KEYS_MAX } from './seen-keys.ts';

export interface RowSources {
  /** Empty for standard input. */
  readonly files: readonly string[];
  /** The first file that isn't empty. It is already open, and `firstIndex` is its index in `files`. */
  readonly first: Input;
  readonly firstIndex: number;
}

interface Target extends WriteTarget {
  readonly valueBytesMax: number;
  readonly bucketTtlMs: number | undefined;
  /** The cluster's time. Undefined if the node can't confirm it. */
  readonly nowMs: number | undefined;
}

/** The maximum number of bad rows to print. A dry run prints all of them, unless the output is JSON. */
const badRowsShown = 20;
const previewRows = 3;
const valueBytesMax = 1024 * 1024;
/**
 * After Ctrl-C, how long to keep sending the current block of rows. The import then waits up to this long again for the
 * writes in flight to complete.
 */
const drainMsMax = 3_000;
const progressEveryMs = 250;

/** Returns the exit code. Throws UsageError and CallFailure. */
export async function importRows(command: CommandRun<ImportFlags>, sources: RowSources): Promise<number> {
  const { client, flags, terminal, progress } = command;
  const { bucket = 'default', existing, dryRun = false, json = false } = flags;
  const ttlMs = flags.ttl === undefined ? undefined : parseDurationMs(flags.ttl, '--ttl');
  checkExpiryOptions(flags);
  const keyNames = keyNamesOf(flags);
  const target = dryRun ? undefined : await writeTarget(command, bucket, ttlMs);
  const writer = target && new BulkWriter(client, target);
  tuneGarbageCollection();
  const interrupted = command.catchInterrupt();
  const notes: string[] = [];
  const failures: string[] = [];
  const note = (text: string): void => {
    notes.push(text);
    command.note(text);
  };
  const signal = AbortSignal.any([interrupted, ...(writer === undefined ? [] : [writer.stopped])]);
  const startedMs = performance.now();
  let current: Input | undefined;
  const showProgress = (): void => {
    const input = current;
    if (input !== undefined) progress.show(() => progressText(input, run, performance.now() - startedMs));
  };
  const run: RowImport = new RowImport(writer, {
    format: flags.format,
    read: {
      keyNames,
      rowsFrom: flags.rowsFrom,
      delimiter: flags.delimiter,
      headerLine: flags.header ? flags.headerLine : 0,
      hasQuotes: flags.quotes,
    },
    mapping: flags,
    leases: flags.leases,
    valueBytesMax: target?.valueBytesMax ?? valueBytesMax,
    skip: flags.skip ?? 0,
    nowMs: target?.nowMs ?? Date.now(),
    defaultTtlMs: ttlMs ?? target?.bucketTtlMs,
    signal,
    note,
    onBadRow: (text) => {
      if (failures.length < badRowsShown) failures.push(text);
      if (dryRun || run.totals.failed <= badRowsShown) command.note(text);
    },
    onPreview: (entry) => {
      if (json || run.totals.imported > previewRows) return;
      progress.clear();
      terminal.out(
        `${keyText(entry)} = ${previewValue(entry.data, previewLength(terminal, 200))}${expiryText(entry)}\n`,
      );
    },
    onProgress: (input) => {
      current = input;
      showProgress();
    },
  });
  const { totals } = run;
  const result = (): object => ({ bucket, dryRun, ...totals, ...run.lifetimes, failures, notes });
  const hasWritten = (): boolean => !dryRun && (totals.imported > 0 || writer?.hasUnknown === true);
  command.soFar = () => (hasWritten() ? result() : undefined);
  if (target?.blind === BlindWrite.BLIND_WRITE_ADD_SIBLING)
    note(
      `bucket ${bucket} adds each row as a sibling of existing values. To replace them, use --existing overwrite`,
    );

  let drain: NodeJS.Timeout | undefined;
  interrupted.addEventListener('abort', () => {
    if (!dryRun) command.note('finishing the writes in flight; press Ctrl-C again to quit now');
    writer?.dropLaterBlocks();
    drain = setTimeout(() => {
      writer?.stopSending();
      drain = setTimeout(() => writer?.stop(), drainMsMax);
    }, drainMsMax);
  });
  // Writes also complete while the import waits for a pipe or for its last rows.
  const ticker = setInterval(showProgress, progressEveryMs);
  let error: unknown;
  await readAll(run, sources, flags, signal).catch((thrown: unknown) => {
    error = thrown;
  });
  await writer?.finish().catch((thrown: unknown) => {
    error = thrown;
  });
  clearTimeout(drain);
  clearInterval(ticker);
  run.updateDone();

  if (error !== undefined && totals.imported + totals.kept + totals.failed === 0 && !hasWritten())
    throw error;
  run.finish();
  for (const text of closingNotes(run, writer, target?.blind, existing)) note(text);
  command.note(summaryText(run, bucket, dryRun, performance.now() - startedMs));
  if (dryRun && interrupted.aborted) command.note('interrupted: the rest of the input was not checked');
  if (!dryRun && (interrupted.aborted || error instanceof CallFailure))
    command.note(
      `${totals.imported > totals.done ? 'rows are not written in order, so the import ' : ''}stopped with the first ${rowsText(totals.done)} complete. To resume: ${resumeCommand(sources, flags, totals.done)}`,
    );
  if (error instanceof CallFailure) throw withOutcome(error, writer?.hasUnknown === true);
  if (error !== undefined) throw error;
  if (json) terminal.out(`${JSON.stringify(result())}\n`);
  if (writer?.hasUnknown === true) return CLIENT_EXIT.unknown;
  return totals.failed > 0 || interrupted.aborted ? CLIENT_EXIT.failed : CLIENT_EXIT.ok;
}

/** Returns as soon as `signal` is aborted, even if a pipe has nothing to read. */
async function readAll(
  run: RowImport,
  { files, first, firstIndex }: RowSources,
  { encoding }: ImportFlags,
  signal: AbortSignal,
): Promise<void> {
  const aborted = new Promise<void>((resolve) => signal.addEventListener('abort', () => resolve()));
  for (const file of [undefined, ...files.slice(firstIndex + 1)]) {
    if (signal.aborted) return;
    const input = file === undefined ? first : await openFile(file, encoding);
    try {
      await Promise.race([run.read(input), aborted]);
    } finally {
      input.close();
    }
  }
}

/** Adjusts a failure's outcome to cover the whole import. It is never "not applied", because earlier rows may have been written. */
function withOutcome(failure: CallFailure, hasUnknown: boolean): CallFailure {
  const outcome = hasUnknown ? 'unknown' : 'not-a-write';
  return new CallFailure({ ...failure, message: failure.message, outcome }, { cause: failure });
}

function expiryText({ expiresMs, ttlMs }: Entry): string {
  if (expiresMs !== undefined) return ` (expires at ${new Date(expiresMs).toISOString()})`;
  return ttlMs === undefined ? '' : ` (expires after ${ttlMs / 1000} s)`;
}

function progressText(input: Input, { totals }: RowImport, elapsedMs: number): string {
  const rows = totals.imported + totals.kept + totals.failed;
  const fraction = input.fraction();
  const percent = fraction === undefined ? '' : `${Math.floor(fraction * 100)}%, `;
  const failed = totals.failed === 0 ? '' : `, ${grouped(totals.failed)} failed`;
  return `${percent}${rowsText(rows)}${failed}, ${grouped(Math.round((1000 * rows) / elapsedMs))} rows/s (${input.name})`;
}

function summaryText(
  { totals, lifetimes }: RowImport,
  bucket: string,
  dryRun: boolean,
  elapsedMs: number,
): string {
  const { imported, kept, leased, failed } = totals;
  const time = elapsedMs < 10_000 || dryRun ? '' : ` in ${Math.round(elapsedMs / 1000)} s`;
  const lines = [
    `${dryRun ? 'dry run: would import' : 'imported'} ${rowsText(imported)} into bucket ${bucket}${time}`,
  ];
  if (kept > 0) lines.push(`skipped ${rowsText(kept)} because the key already has a value`);
  if (leased > 0) lines.push(`skipped ${rowsText(leased)} because the key has a lease or a session`);
  if (lifetimes.alreadyExpired > 0)
    lines.push(`skipped ${rowsText(lifetimes.alreadyExpired)} that had already expired`);
  if (failed > 0) {
    const more =
      failed > badRowsShown && !dryRun
        ? `. The first ${badRowsShown} are above; --dry-run lists all malformed rows`
        : '';
    lines.push(`${rowsText(failed)} ${dryRun ? 'would fail' : 'failed'}${more}`);
  }
  // A dry run doesn't contact the cluster.
  const caveat = dryRun && lifetimes.neverExpire > 0 ? ', unless the bucket has a default TTL' : '';
  return [...lines, `${lifetimesText(lifetimes, 'row')}${caveat}`].join('\n');
}

function closingNotes(
  run: RowImport,
  writer: BulkWriter | undefined,
  blind: BlindWrite | undefined,
  existing: ImportFlags['existing'],
): readonly string[] {
  const notes = run.totals.duplicates > 0 ? [duplicatesText(run, blind, existing)] : [];
  if (run.seen.isFull)
    notes.push(`warning: only the first ${grouped(SEEN_KEYS_MAX)} distinct keys were checked for duplicates`);
  if (writer !== undefined && writer.possibleSiblings > 0)
    notes.push(
      `${rowsText(writer.possibleSiblings)} had to be retried without a read from all replicas, and may appear as identical siblings. To merge them, run the import again when all nodes are up`,
    );
  return notes;
}

function duplicatesText(
  { totals, firstDuplicate }: RowImport,
  blind: BlindWrite | undefined,
  existing: ImportFlags['existing'],
): string {
  const keepsFirst = existing === 'keep' || blind === BlindWrite.BLIND_WRITE_REJECT;
  const effect =
    blind === BlindWrite.BLIND_WRITE_ADD_SIBLING
      ? 'Rows with the same key become siblings'
      : `The ${keepsFirst ? 'first' : 'last'} row with each key wins`;
  return `warning: ${rowsText(totals.duplicates)} repeated an earlier key, first ${firstDuplicate}. ${effect}`;
}

function resumeCommand({ files }: RowSources, flags: ImportFlags, done: number): string {
  const skip = Math.max(done, flags.skip ?? 0);
  const bucket = optionWords(flags, 'bucket', 'group');
  const from = skip === 0 ? [] : ['--skip', String(skip)];
  const command = clusterCommand(flags, 'import', ...files, ...bucket, ...rowArguments(flags), ...from);
  return files.length === 0 ? `${command} (with the same input)` : command;
}

/** Looks up the target bucket, and decides how the import writes to it. Throws CallFailure. */
async function writeTarget(
  { client, flags }: CommandRun<ImportFlags>,
  name: string,
  ttlMs: number | undefined,
): Promise<Target> {
  const [{ bucket }, { topology, clusterTime }] = await client.read(
    async (node) =>
      [
        await node.call(BucketServiceDefinition, 'getBucket', { name }),
        await node.call(TopologyServiceDefinition, 'getTopology', { includeTokens: false }),
      ] as const,
  );
  if (bucket === undefined || topology === undefined) throw new Error('the node sent an empty response');
  const chosen = { overwrite: BlindWrite.BLIND_WRITE_OVERWRITE, keep: BlindWrite.BLIND_WRITE_REJECT };
  const blind = flags.existing === undefined ? bucket.defaultBlindWrite : chosen[flags.existing];
  // Request IDs increase the nodes' CPU time by about a sixth, so omit them when it is safe to. An overwrite needs no ID if the
  // same replica coordinates every attempt. The writer reads the key before it retries, and on that replica the read is guaranteed
  // to see the first attempt.
  const hasOneCoordinator = client.endpoints.length === 1 && topology.nodes.length <= bucket.replication;
  const hasRequestIds =
    !hasOneCoordinator ||
    blind !== BlindWrite.BLIND_WRITE_OVERWRITE ||
    bucket.conflictPolicy === ConflictPolicy.CONFLICT_POLICY_LINEARIZABLE;
  return {
    bucket: name,
    blind,
    ttlMs,
    hasRequestIds,
    hash: await loadHash64(),
    mapVersion: topology.epoch,
    valueBytesMax: bucket.maxValueBytes,
    bucketTtlMs: durationMsOf(bucket.defaultTtl),
    nowMs: clusterTime?.micros === undefined ? undefined : clusterTime.micros / 1000,
  };
}
