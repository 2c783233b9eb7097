/** `kindred history` and `kindred get --at`. */

import { type Command, Option } from 'commander';
import {
  GetHistoryResponse_Cut as Cut,
  GetHistoryRequest,
  type GetHistoryResponse,
  type HistoryEntry,
  HistoryServiceDefinition,
} from '../../gen/kindred/v1/history.ts';
import type { Key, Value } from '../../gen/kindred/v1/types.ts';
import {
  addKeyOptions,
  encodingOf,
  keyOf,
  levelOption,
  READ_LEVEL_NAMES,
  type ReadFlags,
  readOptionsOf,
} from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import {
  bytesText,
  decodeText,
  formatBytes,
  previewValue,
  quoteUnlessPlain,
  toBase64Url,
  toJsonBytes,
} from '../../toolkit/output/bytes-text.ts';
import { keyJson, timestampText } from '../../toolkit/output/response-text.ts';
import { plainTable } from '../../toolkit/output/table.ts';
import { lineColumns, previewLength } from '../../toolkit/output/terminal.ts';
import { printValue } from '../../toolkit/output/value-output.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { UINT32_MAX, wholeNumber } from '../number-options.ts';
import { historyPointOf } from '../past-time.ts';

interface HistoryFlags extends ReadFlags {
  readonly limit?: number;
  readonly diff?: boolean;
}

/** The number of characters of a value that a terminal shows. */
const previewLengthMax = 60;
/** Comparing two large texts that have little in common would take minutes. */
const editsMax = 2_000;

export function addHistoryCommand(program: Command, context: CommandContext): void {
  const command = program
    .command('history <key>')
    .description('show who changed a key, when, and to what')
    .addHelpText(
      'after',
      '\nThe bucket must have the setting "history". The newest write comes first, and * marks the current\n' +
        'version. To read one value in full, use "kindred get KEY --at VERSION".',
    );
  addKeyOptions(command)
    .addOption(levelOption("consistency level of the read (default: the bucket's setting)", READ_LEVEL_NAMES))
    .addOption(
      new Option('--limit <count>', 'show only this many of the newest writes').argParser(
        wholeNumber(1, UINT32_MAX - 1),
      ),
    )
    .addOption(
      new Option('--diff', 'show the lines that each write changed').conflicts(['json', 'base64', 'hex']),
    )
    .action(clientAction(context, history));
}

async function history(run: CommandRun<HistoryFlags>, keyText: string): Promise<void> {
  const { client, flags, terminal } = run;
  run.key = keyText;
  const key = keyOf(keyText, flags);
  const { limit } = flags;
  // One more entry shows whether the list is complete, and is the base of the last difference.
  const request = GetHistoryRequest.create({
    key,
    options: readOptionsOf(flags),
    limit: limit === undefined ? 0 : limit + 1,
  });
  const response = await client.query(HistoryServiceDefinition, 'getHistory', request);
  const entries = response.entries.slice(0, limit);
  if (flags.diff === true) await printDifferences(run, response, entries.length);
  else
    run.print(historyJson(key, { ...response, entries }), () => {
      if (entries.length > 0) terminal.out(entryTable(run, entries));
    });
  if (entries.length === 0) run.note('the history has no writes of this key');
  const cut = cuts.get(response.cut);
  if (entries.length < response.entries.length) run.note('There are more writes. To see them, raise --limit');
  else if (cut !== undefined && response.reaches !== undefined)
    run.note(`The history reaches back to ${timestampText(response.reaches)}, because ${cut.reason}`);
}

/** Returns the exit code of `get`. */
export async function getAt(
  run: CommandRun<ReadFlags & { readonly verbose?: boolean }>,
  key: Key,
  point: string,
): Promise<number> {
  const { client, flags, terminal } = run;
  const at = await historyPointOf(client, point, '--at');
  const request = GetHistoryRequest.create({ key, options: readOptionsOf(flags), at });
  const { entries } = await client.query(HistoryServiceDefinition, 'getHistory', request);
  const [value] = entries.flatMap((entry) => storedValue(entry) ?? []);
  const state = value === undefined ? 'absent' : entries.length > 1 ? 'conflict' : 'found';
  run.print({ key: keyJson(key), state, entries: entries.map(entryJson) }, () => {
    if (value === undefined) run.note('absent: the key had no value at that point');
    else if (state === 'found') printValue(terminal, flags, value.data);
    else {
      terminal.out(entryTable(run, entries));
      run.note(`conflict: the key had ${entries.length} siblings at that point`);
    }
    if (flags.verbose === true && state !== 'conflict' && entries.length > 0)
      terminal.err(`\n${entryTable(run, entries)}`);
  });
  return state === 'found' ? CLIENT_EXIT.ok : CLIENT_EXIT[state];
}

const cuts: ReadonlyMap<Cut, { readonly name: string; readonly reason: string }> = new Map([
  [Cut.CUT_COUNT, { name: 'count', reason: 'the bucket\'s setting "history" limits the number of writes' }],
  [Cut.CUT_AGE, { name: 'age', reason: 'earlier writes have aged out, or were never recorded' }],
  [Cut.CUT_BYTES, { name: 'bytes', reason: 'the history of a key is limited to about 1 MiB' }],
  [Cut.CUT_PURGE, { name: 'purge', reason: 'earlier writes were purged' }],
]);

function historyJson(key: Key, { entries, reaches, cut, context }: GetHistoryResponse): object {
  return {
    key: keyJson(key),
    entries: entries.map(entryJson),
    reaches: reaches === undefined ? null : timestampText(reaches),
    cut: cuts.get(cut)?.name ?? null,
    context: toBase64Url(context),
  };
}

export function entryJson(entry: HistoryEntry): object {
  const { version, author, current, writtenAt, expireTime } = entry;
  const value = storedValue(entry);
  return {
    version,
    author,
    current,
    value: value === undefined ? null : toJsonBytes(value.data),
    deleted: value === undefined,
    contentType: value?.contentType ?? '',
    metadata: value?.metadata ?? {},
    writtenAt: writtenAt === undefined ? null : timestampText(writtenAt),
    expiresAt: expireTime === undefined ? null : timestampText(expireTime),
  };
}

function storedValue({ body }: HistoryEntry): Value | undefined {
  return body?.$case === 'value' ? body.value : undefined;
}

/** Returns the time, the author and the version. */
export function entryCells({ writtenAt, author, version }: HistoryEntry): [string, string, string] {
  return [writtenAt === undefined ? '-' : timestampText(writtenAt), quoteUnlessPlain(author) || '-', version];
}

export function entryPreview({ flags, terminal }: CommandRun<ReadFlags>, entry: HistoryEntry): string {
  const data = storedValue(entry)?.data;
  const encoding = encodingOf(flags);
  if (data === undefined) return '(deleted)';
  return encoding === 'text'
    ? previewValue(data, previewLength(terminal, previewLengthMax))
    : formatBytes(data, encoding);
}

function entryTable(run: CommandRun<ReadFlags>, entries: readonly HistoryEntry[]): string {
  const rows = entries.map((entry) => {
    const [time, author, version] = entryCells(entry);
    return [time, author, entry.current ? `${version} *` : version, entryPreview(run, entry)];
  });
  return plainTable(['time', 'author', 'version', 'value'], rows, lineColumns(run.terminal));
}

async function printDifferences(
  { terminal }: CommandRun,
  { entries, cut }: GetHistoryResponse,
  count: number,
): Promise<void> {
  for (const [at, entry] of entries.slice(0, count).entries()) {
    const older = entries[at + 1];
    const notes = older === undefined && cuts.has(cut) ? ['(the value before this write is unknown)'] : [];
    const lines = await differenceOf(older && storedValue(older), storedValue(entry));
    terminal.out(`${[entryCells(entry).join('  '), ...notes, ...lines].join('\n')}\n\n`);
  }
}

/** Each line of a value gets a prefix, so that a value can't pass for the heading of another write. */
async function differenceOf(before: Value | undefined, after: Value | undefined): Promise<string[]> {
  const [oldText, newText] = [before, after].map((value) => (value ? decodeText(value.data) : ''));
  const sizes = `from ${bytesText(before?.data.length ?? 0)} to ${bytesText(after?.data.length ?? 0)}`;
  const lines = after === undefined ? ['(deleted)'] : [];
  if (before && after && attributesText(before) !== attributesText(after))
    lines.push(`(the content type and metadata changed to ${attributesText(after)})`);
  if (before && after && Buffer.from(before.data).equals(after.data)) return [...lines, '(the same value)'];
  if (oldText === undefined || newText === undefined) return [...lines, `(binary data changed ${sizes})`];
  const { structuredPatch } = await import('diff');
  const patch = structuredPatch('', '', oldText, newText, '', '', { context: 3, maxEditLength: editsMax });
  if (patch === undefined) return [...lines, `(too many lines changed, ${sizes})`];
  // Most values have no final line break, so the usual remark about it matters only if one of the two has it.
  const isRemarkNeeded = before && after && oldText.endsWith('\n') !== newText.endsWith('\n');
  for (const hunk of patch.hunks) {
    if (hunk.oldStart > 1) lines.push(`@@ line ${hunk.newStart}`);
    for (const line of hunk.lines) if (isRemarkNeeded || !line.startsWith('\\')) lines.push(line);
  }
  return lines;
}

function attributesText({ contentType, metadata }: Value): string {
  return JSON.stringify([contentType, Object.fromEntries(Object.entries(metadata).sort())]);
}
