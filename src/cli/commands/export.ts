import { existsSync } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { type Command, Option } from 'commander';
import { exportRange } from '../../backup/export-stream.ts';
import {
  PLAIN_WARNINGS,
  type PlainOptions,
  plainHeader,
  plainLine,
  type Warning,
} from '../../backup/plain-lines.ts';
import {
  fileOutput,
  type LineOutput,
  partialSuffix,
  standardOutput,
  withResumedFile,
} from '../../backup/record-file.ts';
import { recordLine } from '../../backup/record-json.ts';
import { endLine, headerLine, noRecords, type RecordSum, withRecord } from '../../backup/record-lines.ts';
import { sortedRuns } from '../../backup/sorted-runs.ts';
import { grouped } from '../../core/failure.ts';
import { splitBucketGroup } from '../../core/layout/record-key.ts';
import { BucketServiceDefinition, ConflictPolicy } from '../../gen/kindred/v1/bucket.ts';
import { ScanRequest, ScanRequest_Content } from '../../gen/kindred/v1/kv.ts';
import { ConflictMode, ConsistencyLevel, KeyRange } from '../../gen/kindred/v1/types.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { clusterTopology } from '../../toolkit/client/cluster-nodes.ts';
import {
  addConnectionOptions,
  type ConnectionFlags,
  localOption,
} from '../../toolkit/client/request-options.ts';
import { resumedScan } from '../../toolkit/client/resumed-stream.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { recordsText } from '../../toolkit/output/progress-line.ts';
import { clusterCommand, optionWords } from '../../toolkit/output/suggested-command.ts';
import { type Terminal, UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

interface ExportFlags extends ConnectionFlags {
  readonly bucket?: string;
  readonly group?: string;
  readonly format: 'records' | PlainOptions['format'];
  readonly base64?: boolean;
  readonly raw?: boolean;
  readonly ignoreExpiry?: boolean;
  readonly onConflict?: 'latest';
  readonly local?: boolean;
  readonly output?: string;
  readonly prefix?: string;
  readonly resume?: string;
}

/** The position of an interrupted export. */
interface ExportState extends RecordSum {
  readonly bucket: string;
  readonly group?: string | undefined;
  readonly prefix: string;
  /** The size of the output file. */
  readonly bytes: number;
  /** The server's resume token as base64. Empty at the start. */
  readonly token: string;
  /** The options of a plain (JSON Lines or CSV) export. A resumed export must use the same options. */
  readonly options?: readonly string[];
  /** For a plain export, how many keys were omitted or changed, by reason. */
  readonly warnings?: Readonly<Partial<Record<Warning, number>>>;
  /** See `ExportResponse.had_transactions`. */
  readonly hadTransactions?: boolean | undefined;
}

/** A batch of output lines, and the state of the export once those lines have been written. */
interface ExportPart {
  readonly lines: readonly string[];
  readonly changes: Partial<ExportState>;
  readonly resumeToken: Uint8Array;
  readonly progress: number;
  readonly done: boolean;
}

/** The maximum number of omitted keys to list for each reason. */
const omissionsShown = 10;

export function addExportCommand(program: Command, context: CommandContext): void {
  addConnectionOptions(
    program
      .command('export')
      .description('export a bucket in a format that "kindred import" can read')
      .addHelpText('after', '\nAn interrupted export prints the --resume option that continues it.')
      .argument('[bucket]', 'bucket to export, or BUCKET/GROUP for one key group (default: "default")'),
  )
    .option('-b, --bucket <name>', 'bucket to export, as an alternative to the argument')
    .addOption(
      new Option(
        '--format <format>',
        'output format: full records, or plain keys and values as JSON Lines or CSV',
      )
        .choices(['records', 'jsonl', 'csv'])
        .default('records'),
    )
    .option('--base64', 'with JSON Lines or CSV, write all keys and values as base64')
    .option('--raw', 'with CSV, do not escape text that a spreadsheet would run as a formula')
    .option(
      '--ignore-expiry',
      'with CSV, write keys that expire without their expiration time (default: skip them and exit with code 1)',
    )
    .addOption(
      new Option(
        '--on-conflict <choice>',
        'with JSON Lines or CSV, write the latest sibling (default: skip keys with siblings and exit with code 5)',
      ).choices(['latest']),
    )
    .option(
      '-o, --output <file>',
      'file to create, compressed if its name ends in .gz (default: standard output)',
    )
    .option('--group <group>', 'export only this key group')
    .option('--prefix <text>', 'export only keys that start with this prefix')
    .addOption(localOption())
    .option('--resume <state>', 'resume an interrupted export, using the state that it printed')
    .action(clientAction(context, runExport));
}

type Source = Pick<ExportState, 'bucket' | 'group'>;

function sourceText({ bucket, group }: Source): string {
  return group === undefined ? bucket : `${bucket}/${group}`;
}

function sourceOf(argument: string | undefined, { bucket, group }: ExportFlags): Source {
  if (argument !== undefined && bucket !== undefined && argument !== bucket)
    throw new UsageError(
      `the argument is "${argument}", but --bucket is "${bucket}". Specify the bucket only once`,
    );
  const named = splitBucketGroup(argument ?? bucket ?? 'default');
  if (named.group !== undefined && group !== undefined)
    throw new UsageError('the bucket already names a group, so omit --group');
  if ((named.group ?? group) === '')
    throw new UsageError('the group is empty: omit it to export the whole bucket');
  return { bucket: named.bucket, group: named.group ?? group };
}

function plainArguments(flags: ExportFlags): readonly string[] {
  return [
    ...(flags.format === 'records' ? [] : ['--format', flags.format]),
    ...optionWords(flags, 'base64', 'raw', 'ignoreExpiry', 'onConflict'),
  ];
}

async function runExport(run: CommandRun<ExportFlags>, argument: string | undefined): Promise<number> {
  const { flags, terminal } = run;
  const source = sourceOf(argument, flags);
  const { output, json, format, ignoreExpiry, prefix = '' } = flags;
  if (json === true && output === undefined)
    throw new UsageError('--json requires --output, because the export itself goes to standard output');
  const [csvOption] = optionWords(flags, 'raw', 'ignoreExpiry');
  if (csvOption !== undefined && format !== 'csv') throw new UsageError(`${csvOption} requires --format csv`);
  const plain =
    format === 'records'
      ? undefined
      : {
          format,
          base64: flags.base64 === true,
          raw: flags.raw === true,
          ignoreExpiry,
          omitsGroup: source.group !== undefined,
        };
  const options = plainArguments(flags);
  if (plain === undefined && options.length > 0)
    throw new UsageError(`${options[0]} requires --format jsonl or --format csv`);
  const resumed = flags.resume === undefined ? undefined : stateOf(flags.resume, source, flags);
  const start: ExportState = resumed ?? { ...noRecords, ...source, prefix, bytes: 0, token: '', options };
  if (output === undefined) return await writeExport(run, standardOutput(terminal), start, plain);
  const path = pathInProgress(output, flags);
  if (path !== output && existsSync(output))
    throw new UsageError(`${output} already exists: choose another name`);
  if (resumed === undefined) return await writeExport(run, await fileOutput(path), start, plain);
  return await withResumedFile(path, resumed.bytes, (copy, { hasMore, publish }) =>
    writeExport(run, copy, start, plain, async (state, isDone) => {
      // Another run may have finished the file, so don't replace it with a partial export.
      if (hasMore && !isDone) return start;
      await publish();
      return state;
    }),
  );
}

/** A plain file has no end line, so it gets its name only when it is complete. */
function pathInProgress(output: string, { format }: ExportFlags): string {
  return format === 'records' ? output : `${output}${partialSuffix}`;
}

/** Returns the exit code. `commit` is called once the output is closed, and returns the state from which to resume. */
async function writeExport(
  run: CommandRun<ExportFlags>,
  file: LineOutput,
  start: ExportState,
  plain: PlainOptions | undefined,
  commit?: (state: ExportState, isDone: boolean) => Promise<ExportState>,
): Promise<number> {
  const { client, flags, terminal } = run;
  let state = start;
  const interrupted = run.catchInterrupt();
  let isDone = false;
  try {
    if (flags.resume === undefined)
      await file.write(
        plain === undefined ? `${headerLine(await headerOf(client, state.bucket))}\n` : plainHeader(plain),
      );
    const parts =
      plain === undefined ? recordParts(run, state, interrupted) : plainParts(run, state, plain, interrupted);
    for await (const { lines, changes, resumeToken, progress, done } of parts) {
      if (lines.length > 0) await file.write(`${lines.join('\n')}\n`);
      state = { ...state, ...changes, token: Buffer.from(resumeToken).toString('base64') };
      run.progress.show(() => `${Math.floor(progress * 100)}%, ${recordsText(state.records)}`);
      isDone = done;
    }
    if (isDone && plain === undefined) await file.write(`${endLine(state)}\n`);
  } finally {
    run.progress.clear();
    state = { ...state, bytes: await file.close() };
    if (commit !== undefined) state = await commit(state, isDone);
    if (!isDone) await printResumeCommand(state, flags, terminal);
  }
  if (!isDone) return CLIENT_EXIT.failed;
  if (flags.output !== undefined && plain !== undefined)
    await rename(pathInProgress(flags.output, flags), flags.output);
  reportEnd(run, state);
  const { siblings, binary, group, expiry } = state.warnings ?? {};
  if (siblings !== undefined) return CLIENT_EXIT.conflict;
  return (binary ?? group ?? expiry) === undefined ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

function requestOf({ bucket, group, prefix, token }: ExportState): {
  range: KeyRange;
  resumeToken: Uint8Array;
} {
  return {
    range: KeyRange.create({
      bucket,
      group: group === undefined ? undefined : Buffer.from(group),
      prefix: Buffer.from(prefix),
    }),
    resumeToken: Buffer.from(token, 'base64'),
  };
}

async function* recordParts(
  { client, flags }: CommandRun<ExportFlags>,
  state: ExportState,
  signal: AbortSignal,
): AsyncGenerator<ExportPart> {
  let sum: RecordSum = { records: state.records, crc32: state.crc32 };
  const request = { ...requestOf(state), local: flags.local, reportTransactions: true };
  const parts = exportRange(client, request, signal);
  // A group is one partition, so it arrives in order. A whole bucket is often too large to sort.
  const needsSort = state.prefix !== '' && state.group === undefined;
  for await (const part of needsSort ? sortedRuns(parts, request.resumeToken) : parts) {
    const lines = part.records.map(recordLine);
    for (const line of lines) sum = withRecord(sum, line);
    yield { ...part, lines, changes: { ...sum, hadTransactions: part.hadTransactions } };
  }
}

async function* plainParts(
  run: CommandRun<ExportFlags>,
  state: ExportState,
  options: PlainOptions,
  signal: AbortSignal,
): AsyncGenerator<ExportPart> {
  const request = ScanRequest.create({
    ...requestOf(state),
    content: ScanRequest_Content.CONTENT_VERSIONS,
    options: {
      // A bucket's default read level may be ONE, but an export must include every acknowledged write.
      strength: { $case: 'consistency', value: await plainLevelOf(run, state.bucket) },
      onConflict:
        run.flags.onConflict === 'latest'
          ? ConflictMode.CONFLICT_MODE_PICK_LATEST
          : ConflictMode.CONFLICT_MODE_RETURN_ALL,
    },
  });
  let { records } = state;
  const warnings = { ...state.warnings };
  for await (const { rows, resumeToken, progress, done } of resumedScan(run.client, request, signal)) {
    const lines: string[] = [];
    for (const row of rows) {
      const line = plainLine(row, options);
      for (const reason of line.kind === 'line' ? line.warnings : [line.why])
        warnings[reason] = (warnings[reason] ?? 0) + 1;
      if (line.kind === 'line') lines.push(line.text);
      else if ((warnings[line.why] as number) <= omissionsShown)
        run.note(`skipped ${line.key} (${line.why})`);
    }
    records += lines.length;
    const changes = { records, warnings: { ...warnings } };
    yield { lines, changes, resumeToken, progress: progress?.fraction ?? 0, done };
  }
}

/** Returns the level that `Export` would use. A linearizable bucket accepts neither of the regional levels. */
async function plainLevelOf(
  { client, flags }: CommandRun<ExportFlags>,
  name: string,
): Promise<ConsistencyLevel> {
  const hasRegions =
    (await clusterTopology(client))?.nodes.some(({ datacenter }) => datacenter !== '') === true;
  if (!hasRegions) return ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM;
  const { bucket } = await client.query(BucketServiceDefinition, 'getBucket', { name });
  if (bucket?.conflictPolicy === ConflictPolicy.CONFLICT_POLICY_LINEARIZABLE)
    return ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM;
  return flags.local === true
    ? ConsistencyLevel.CONSISTENCY_LEVEL_LOCAL_QUORUM
    : ConsistencyLevel.CONSISTENCY_LEVEL_EACH_QUORUM;
}

async function headerOf(client: ClusterClient, bucket: string): Promise<Parameters<typeof headerLine>[0]> {
  const begun = new Date().toISOString();
  const topology = await clusterTopology(client);
  return { format: 1, cluster: topology?.clusterId ?? '', bucket, begun };
}

function reportEnd(
  run: CommandRun<ExportFlags>,
  { records, bucket, group, bytes, warnings, hadTransactions }: ExportState,
): void {
  const { format, output: file } = run.flags;
  run.print(
    { bucket, group, records, file, bytes, warnings, ...(hadTransactions === true && { hadTransactions }) },
    () => run.note(`exported ${recordsText(records)} from bucket ${sourceText({ bucket, group })}`),
  );
  for (const [reason, count] of Object.entries(warnings ?? {}))
    run.note(
      `${grouped(count)} ${count === 1 ? 'key was' : 'keys were'} ${PLAIN_WARNINGS[reason as Warning]}`,
    );
  if (hadTransactions === true)
    run.note(
      `bucket ${bucket} has had transactions, so the export may not hold whole transactions, unless the writers were paused`,
    );
  if (format === 'records' && /\.csv(\.gz)?$/i.test(file ?? ''))
    run.note(`${file} holds full records as JSON Lines. To write CSV, add --format csv`);
}

async function printResumeCommand(state: ExportState, flags: ExportFlags, terminal: Terminal): Promise<void> {
  if (state.token === '') {
    // Nothing has been exported yet. Remove the file so that the user can rerun the same command.
    if (flags.output !== undefined) await rm(pathInProgress(flags.output, flags));
    return;
  }
  const text = Buffer.from(JSON.stringify(state)).toString('base64url');
  const options = [
    ...optionWords(flags, 'prefix'),
    ...plainArguments(flags),
    ...optionWords(flags, 'local', 'output'),
  ];
  const command = clusterCommand(flags, 'export', sourceText(state), ...options, '--resume', text);
  const appended = flags.output === undefined ? ' >> FILE' : '';
  terminal.err(`interrupted after ${recordsText(state.records)}. To resume: ${command}${appended}\n`);
}

function stateOf(text: string, source: Source, flags: ExportFlags): ExportState {
  let state: Partial<ExportState> | undefined;
  try {
    state = JSON.parse(Buffer.from(text, 'base64url').toString()) as Partial<ExportState>;
  } catch {
    state = undefined;
  }
  if (typeof state?.token !== 'string' || typeof state.records !== 'number')
    throw new UsageError('invalid --resume state: copy the whole value that the interrupted export printed');
  if (state.bucket !== source.bucket || state.group !== source.group || state.prefix !== (flags.prefix ?? ''))
    throw new UsageError(
      `--resume belongs to an export of bucket ${sourceText(state as ExportState)} with prefix "${state.prefix}"`,
    );
  const options = (state.options ?? []).join(' ');
  if (options !== plainArguments(flags).join(' '))
    throw new UsageError(`--resume belongs to an export with ${options || '--format records'}`);
  return state as ExportState;
}
