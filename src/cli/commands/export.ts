/** `kindred export`: writes a bucket to a file, as full records or as plain keys and values. */

import { rm } from 'node:fs/promises';
import { type Command, Option } from 'commander';
import { grouped } from '../../core/coordinator/failure.ts';
import { ScanRequest, ScanRequest_Content } from '../../gen/kindred/v1/kv.ts';
import { TopologyServiceDefinition } from '../../gen/kindred/v1/topology.ts';
import { ConflictMode, ConsistencyLevel, KeyRange } from '../../gen/kindred/v1/types.ts';
import type { ClusterClient } from '../client/client.ts';
import { addConnectionOptions, type ConnectionFlags } from '../client/request-options.ts';
import { scanThrough } from '../client/resumed-scan.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { exportRange } from '../export/export-run.ts';
import {
  type Loss,
  type Omission,
  PLAIN_WARNINGS,
  type PlainOptions,
  plainHeader,
  plainLine,
} from '../export/plain-lines.ts';
import { fileOutput, standardOutput } from '../export/record-file.ts';
import { recordLine } from '../export/record-json.ts';
import { endLine, headerLine, noRecords, type RecordSum, withRecord } from '../export/record-lines.ts';
import { Interrupt } from '../interrupt.ts';
import { ProgressLine, recordsText } from '../output/progress-line.ts';
import { clusterCommand } from '../output/suggested-command.ts';
import { type Terminal, UsageError } from '../output/terminal.ts';
import { type CommandContext, runClientCommand } from '../run-command.ts';

interface ExportFlags extends ConnectionFlags {
  readonly bucket?: string;
  readonly format: 'records' | PlainOptions['format'];
  readonly base64?: boolean;
  readonly onConflict?: 'latest';
  readonly output?: string;
  readonly prefix?: string;
  readonly resume?: string;
}

/** Where an export was when it was broken off. */
interface ExportState extends RecordSum {
  readonly bucket: string;
  readonly prefix: string;
  /** Of the file. */
  readonly bytes: number;
  /** Of the nodes, as base64. Empty: from the start. */
  readonly token: string;
  /** The options of a plain export, which a resumed run must repeat. */
  readonly options?: readonly string[];
  /** How many keys a plain export has left out or simplified, by reason. */
  readonly warnings?: Readonly<Partial<Record<Omission | Loss, number>>>;
}

/** Some lines of the file, and the state after them. */
interface ExportPart {
  readonly lines: readonly string[];
  readonly changes: Partial<ExportState>;
  readonly resumeToken: Uint8Array;
  readonly progress: number;
  readonly done: boolean;
}

/** How many keys are named for each reason to leave a key out. */
const omissionsShown = 10;

/** Adds the command to `program`. */
export function addExportCommand(program: Command, context: CommandContext): void {
  addConnectionOptions(
    program
      .command('export')
      .description('export a bucket in a format that "kindred import" can read')
      .addHelpText('after', '\nAn interrupted export prints the --resume option that continues it.')
      .argument('[bucket]', 'bucket to export (default: "default")'),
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
    .option('--prefix <text>', 'export only keys that start with this prefix')
    .option('--resume <state>', 'resume an interrupted export, using the state that it printed')
    .action(async (bucket: string | undefined, flags: ExportFlags) => {
      await runClientCommand(context, flags, async (client) => ({
        exit: await runExport(client, bucketOf(bucket, flags), flags, context.terminal),
      }));
    });
}

function bucketOf(argument: string | undefined, { bucket }: ExportFlags): string {
  if (argument !== undefined && bucket !== undefined && argument !== bucket)
    throw new UsageError(
      `the argument names bucket ${argument}, but --bucket names ${bucket}. Use only one of them`,
    );
  return argument ?? bucket ?? 'default';
}

function plainArguments({ format, base64, onConflict }: ExportFlags): readonly string[] {
  return [
    ...(format === 'records' ? [] : ['--format', format]),
    ...(base64 === true ? ['--base64'] : []),
    ...(onConflict === undefined ? [] : ['--on-conflict', onConflict]),
  ];
}

async function runExport(
  client: ClusterClient,
  bucket: string,
  flags: ExportFlags,
  terminal: Terminal,
): Promise<number> {
  const { output, json, format, prefix = '' } = flags;
  if (json === true && output === undefined)
    throw new UsageError('--json needs --output, because the export itself goes to standard output');
  const plain = format === 'records' ? undefined : { format, base64: flags.base64 === true };
  const options = plainArguments(flags);
  if (plain === undefined && options.length > 0)
    throw new UsageError(`${options[0]} needs --format jsonl or --format csv`);
  const resumed = flags.resume === undefined ? undefined : stateOf(flags.resume, bucket, flags);
  const file = output === undefined ? standardOutput(terminal) : await fileOutput(output, resumed?.bytes);
  let state: ExportState = resumed ?? { ...noRecords, bucket, prefix, bytes: 0, token: '', options };
  const interrupt = new Interrupt();
  const progress = new ProgressLine(terminal, json);
  let isDone = false;
  const write = async ({ lines, changes, resumeToken, ...part }: ExportPart): Promise<void> => {
    if (lines.length > 0) await file.write(`${lines.join('\n')}\n`);
    state = { ...state, ...changes, token: Buffer.from(resumeToken).toString('base64') };
    progress.show(() => `${Math.floor(part.progress * 100)} %, ${recordsText(state.records)}`);
    isDone = part.done;
  };
  const warn = (text: string): void => {
    progress.clear();
    if (json !== true) terminal.err(`${text}\n`);
  };
  try {
    if (resumed === undefined)
      await file.write(
        plain === undefined ? `${headerLine(await headerOf(client, bucket))}\n` : plainHeader(plain),
      );
    if (plain === undefined) await exportRecords(client, state, interrupt.signal, write);
    else await exportPlain(client, state, { ...plain, flags, signal: interrupt.signal, warn }, write);
    if (isDone && plain === undefined) await file.write(`${endLine(state)}\n`);
  } finally {
    interrupt.release();
    progress.clear();
    state = { ...state, bytes: await file.close() };
    if (!isDone) await tellResume(state, flags, terminal);
  }
  if (!isDone) return CLIENT_EXIT.failed;
  tellEnd(state, flags, terminal);
  const { siblings, binary, group } = state.warnings ?? {};
  if (siblings !== undefined) return CLIENT_EXIT.conflict;
  return binary === undefined && group === undefined ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

function requestOf({ bucket, prefix, token }: ExportState): { range: KeyRange; resumeToken: Uint8Array } {
  return {
    range: KeyRange.create({ bucket, prefix: Buffer.from(prefix) }),
    resumeToken: Buffer.from(token, 'base64'),
  };
}

async function exportRecords(
  client: ClusterClient,
  state: ExportState,
  signal: AbortSignal,
  write: (part: ExportPart) => Promise<void>,
): Promise<void> {
  let sum: RecordSum = { records: state.records, crc32: state.crc32 };
  for await (const part of exportRange(client, requestOf(state), signal)) {
    const lines = part.records.map(recordLine);
    for (const line of lines) sum = withRecord(sum, line);
    await write({ ...part, lines, changes: sum });
  }
}

async function exportPlain(
  client: ClusterClient,
  state: ExportState,
  options: PlainOptions & {
    readonly flags: ExportFlags;
    readonly signal: AbortSignal;
    readonly warn: (text: string) => void;
  },
  write: (part: ExportPart) => Promise<void>,
): Promise<void> {
  const request = ScanRequest.create({
    ...requestOf(state),
    content: ScanRequest_Content.CONTENT_VERSIONS,
    options: {
      // A bucket may read at ONE by default, but an export must have every acknowledged write.
      strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM },
      onConflict:
        options.flags.onConflict === 'latest'
          ? ConflictMode.CONFLICT_MODE_PICK_LATEST
          : ConflictMode.CONFLICT_MODE_RETURN_ALL,
    },
  });
  let { records } = state;
  const warnings = { ...state.warnings };
  await scanThrough(client, request, options.signal, async ({ rows, resumeToken, progress, done }) => {
    const lines: string[] = [];
    for (const row of rows) {
      const line = plainLine(row, options);
      const reason = line.kind === 'line' ? line.loss : line.why;
      if (reason !== undefined) warnings[reason] = (warnings[reason] ?? 0) + 1;
      if (line.kind === 'line') lines.push(line.text);
      else if ((warnings[line.why] as number) <= omissionsShown)
        options.warn(`left out ${line.key} (${line.why})`);
    }
    records += lines.length;
    const changes = { records, warnings: { ...warnings } };
    await write({ lines, changes, resumeToken, progress: progress?.fraction ?? 0, done });
  });
}

async function headerOf(client: ClusterClient, bucket: string): Promise<Parameters<typeof headerLine>[0]> {
  const begun = new Date().toISOString();
  const { topology } = await client.read((node) =>
    node.call(TopologyServiceDefinition, 'getTopology', { includeTokens: false }),
  );
  return { format: 1, cluster: topology?.clusterId ?? '', bucket, begun };
}

function tellEnd(
  { records, bucket, bytes, warnings }: ExportState,
  flags: ExportFlags,
  terminal: Terminal,
): void {
  if (flags.json === true) {
    terminal.out(`${JSON.stringify({ bucket, records, file: flags.output, bytes, warnings })}\n`);
    return;
  }
  terminal.err(`exported ${recordsText(records)} of bucket ${bucket}\n`);
  for (const [reason, count] of Object.entries(warnings ?? {}))
    terminal.err(
      `${grouped(count)} ${count === 1 ? 'key was' : 'keys were'} ${PLAIN_WARNINGS[reason as Omission | Loss]}\n`,
    );
  if (flags.format === 'records' && /\.csv(\.gz)?$/i.test(flags.output ?? ''))
    terminal.err(`${flags.output} holds full records as JSON Lines. To write CSV, add --format csv\n`);
}

async function tellResume(state: ExportState, flags: ExportFlags, terminal: Terminal): Promise<void> {
  if (state.token === '') {
    // Nothing has come yet, and the same command is to work again.
    if (flags.output !== undefined) await rm(flags.output);
    return;
  }
  const text = Buffer.from(JSON.stringify(state)).toString('base64url');
  const words = ['export', state.bucket, ...(flags.prefix === undefined ? [] : ['--prefix', flags.prefix])];
  const to = flags.output === undefined ? [] : ['--output', flags.output];
  const command = clusterCommand(flags, ...words, ...plainArguments(flags), ...to, '--resume', text);
  const appended = flags.output === undefined ? ' >> FILE' : '';
  terminal.err(`interrupted after ${recordsText(state.records)}. To resume: ${command}${appended}\n`);
}

function stateOf(text: string, bucket: string, flags: ExportFlags): ExportState {
  let state: Partial<ExportState> | undefined;
  try {
    state = JSON.parse(Buffer.from(text, 'base64url').toString()) as Partial<ExportState>;
  } catch {
    state = undefined;
  }
  if (typeof state?.token !== 'string' || typeof state.records !== 'number')
    throw new UsageError('--resume is not what an export has told: copy all of it');
  if (state.bucket !== bucket || state.prefix !== (flags.prefix ?? ''))
    throw new UsageError(
      `--resume belongs to an export of bucket ${state.bucket} with prefix "${state.prefix}"`,
    );
  const options = (state.options ?? []).join(' ');
  if (options !== plainArguments(flags).join(' '))
    throw new UsageError(`--resume belongs to an export with ${options || '--format records'}`);
  return state as ExportState;
}
