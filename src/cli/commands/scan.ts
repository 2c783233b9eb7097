/** `kindred scan` and `kindred count`: find keys, or count them. */

import { type Command, Option } from 'commander';
import { grouped } from '../../core/coordinator/failure.ts';
import {
  ScanRequest,
  ScanRequest_Content,
  type ScanResponse,
  type ScanRow,
} from '../../gen/kindred/v1/kv.ts';
import { ReadOptions } from '../../gen/kindred/v1/types.ts';
import {
  addKeyOptions,
  encodingOf,
  groupOf,
  type KeyFlags,
  levelOption,
  parseCount,
  READ_LEVEL_NAMES,
  replicasOption,
  type StrengthFlags,
  strengthOf,
} from '../client/request-options.ts';
import { scanThrough } from '../client/resumed-scan.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { Interrupt } from '../interrupt.ts';
import {
  decodeText,
  formatBytes,
  isPlainText,
  parseBase64,
  parseBytes,
  previewBytes,
  toBase64Url,
} from '../output/bytes-text.ts';
import { ProgressLine, percentText } from '../output/progress-line.ts';
import { bodyPreview, keyJson, stateText, versionJson } from '../output/response-text.ts';
import { clusterCommand } from '../output/suggested-command.ts';
import { lineColumns, type Terminal, UsageError } from '../output/terminal.ts';
import { type CommandContext, runClientCommand } from '../run-command.ts';

interface ScanFlags extends KeyFlags, StrengthFlags {
  readonly prefix?: string;
  readonly start?: string;
  readonly end?: string;
  readonly resume?: string;
  readonly values?: boolean;
  readonly limit?: number;
  readonly reverse?: boolean;
  readonly groups?: boolean;
}

const noBytes = new Uint8Array(0);

/** Adds both commands to `program`. */
export function addScanCommands(program: Command, context: CommandContext): void {
  addRangeOptions(
    program
      .command('scan')
      .description('list the keys in a bucket or a range')
      .addHelpText(
        'after',
        '\nKeys are sorted only within a --group. If the scan stops at --limit or you press Ctrl-C, you can\n' +
          'continue it with --resume.',
      ),
  )
    .option('--values', 'also print the values')
    .option('--reverse', 'list the keys in reverse order; requires --group')
    .addOption(new Option('--limit <count>', 'stop after this many keys').argParser(parseCount))
    .addOption(
      new Option('--groups', 'list the key groups instead of the keys').conflicts([
        'group',
        'prefix',
        'start',
        'end',
        'values',
        'reverse',
      ]),
    )
    .action((flags: ScanFlags) => run(context, 'scan', flags));
  addRangeOptions(program.command('count').description('count the keys in a bucket or a range')).action(
    (flags: ScanFlags) => run(context, 'count', flags),
  );
}

function addRangeOptions(command: Command): Command {
  return addKeyOptions(command)
    .option('--prefix <prefix>', 'include only keys that start with this prefix')
    .option('--start <key>', 'first key of the range (inclusive)')
    .option('--end <key>', 'end of the range (exclusive)')
    .addOption(levelOption("consistency level of the read (default: the bucket's setting)", READ_LEVEL_NAMES))
    .addOption(replicasOption())
    .option('--resume <token>', 'continue from the resume token that the same command printed');
}

async function run(context: CommandContext, name: 'scan' | 'count', flags: ScanFlags): Promise<void> {
  const { terminal } = context;
  await runClientCommand(context, flags, async (client) => {
    const request = requestOf(name, flags);
    const output = name === 'scan' ? new Rows(terminal, flags) : new Count(terminal, flags);
    // Keys on the terminal show by themselves how far it is.
    const progress = new ProgressLine(
      terminal,
      flags.json === true || (name === 'scan' && terminal.outIsTerminal),
    );
    const interrupt = new Interrupt();
    try {
      const end = await scanThrough(client, request, interrupt.signal, async (message) => {
        output.take(message);
        const { fraction = 0, rows = 0 } = message.progress ?? {};
        progress.show(() => `${percentText(fraction)}  ${grouped(rows)} keys`);
        await terminal.outTaken?.();
      });
      progress.clear();
      output.end(end === 'finished', request.resumeToken);
      if (end !== 'finished' && request.resumeToken.length > 0 && flags.json !== true)
        terminal.err(`To go on from here: ${resumeCommand(name, flags, request.resumeToken)}\n`);
      return { exit: end === 'stopped' ? CLIENT_EXIT.failed : CLIENT_EXIT.ok };
    } finally {
      progress.clear();
      interrupt.release();
    }
  });
}

function requestOf(name: 'scan' | 'count', flags: ScanFlags): ScanRequest {
  if (flags.reverse === true && flags.group === undefined)
    throw new UsageError('--reverse needs --group: other keys come in no useful order');
  const encoding = encodingOf(flags);
  const bound = (text: string | undefined, what: string): Uint8Array =>
    parseBytes(text ?? '', encoding, what);
  return ScanRequest.create({
    range: {
      bucket: flags.bucket,
      group: groupOf(flags),
      prefix: bound(flags.prefix, '--prefix'),
      start: bound(flags.start, '--start'),
      end: bound(flags.end, '--end'),
    },
    content: contentOf(name, flags),
    options: ReadOptions.create({ strength: strengthOf(flags) }),
    resumeToken: parseBase64(flags.resume ?? '', '--resume'),
    limit: flags.limit ?? 0,
    reverse: flags.reverse === true,
  });
}

function contentOf(name: 'scan' | 'count', { values, groups }: ScanFlags): ScanRequest_Content {
  if (name === 'count') return ScanRequest_Content.CONTENT_COUNT;
  if (groups === true) return ScanRequest_Content.CONTENT_GROUPS;
  return values === true ? ScanRequest_Content.CONTENT_VERSIONS : ScanRequest_Content.CONTENT_KEYS;
}

function resumeCommand(name: string, flags: ScanFlags, token: Uint8Array): string {
  const named = (['group', 'prefix', 'start', 'end', 'level', 'replicas', 'limit'] as const).flatMap(
    (option) => {
      const value = flags[option];
      return value === undefined ? [] : [`--${option}`, String(value)];
    },
  );
  const words = [
    ...(flags.bucket === 'default' ? [] : ['--bucket', flags.bucket]),
    ...named,
    ...(flags.values === true ? ['--values'] : []),
    ...(flags.reverse === true ? ['--reverse'] : []),
    ...(flags.groups === true ? ['--groups'] : []),
    ...(flags.base64 === true ? ['--base64'] : flags.hex === true ? ['--hex'] : []),
  ];
  return clusterCommand(flags, name, ...words, '--resume', toBase64Url(token));
}

/** A line for each key. */
class Rows {
  readonly #terminal: Terminal;
  readonly #flags: ScanFlags;
  #quoted = 0;
  #keys = 0;

  constructor(terminal: Terminal, flags: ScanFlags) {
    this.#terminal = terminal;
    this.#flags = flags;
  }

  take({ rows }: ScanResponse): void {
    const lineOf = this.#flags.json === true ? jsonLine : (row: ScanRow) => this.#line(row);
    this.#keys += rows.length;
    if (rows.length > 0) this.#terminal.out(rows.map((row) => `${lineOf(row)}\n`).join(''));
  }

  end(isDone: boolean, token: Uint8Array): void {
    if (this.#flags.json === true) {
      const last = { done: isDone, keys: this.#keys, resumeToken: toBase64Url(token) };
      this.#terminal.out(`${JSON.stringify(last)}\n`);
    } else if (this.#quoted > 0) {
      this.#terminal.err(
        `${grouped(this.#quoted)} keys in quotes or 0x are no plain text: --hex prints all keys alike\n`,
      );
    }
  }

  #line({ key, result }: ScanRow): string {
    const { group = noBytes, groupKey = noBytes, key: plainKey = noBytes } = key ?? {};
    // With --group all keys have the same group. Otherwise the group stands before each key, so that nobody takes it for a key
    // without one.
    const names =
      this.#flags.groups === true
        ? [group]
        : group.length === 0
          ? [plainKey]
          : this.#flags.group === undefined
            ? [group, groupKey]
            : [groupKey];
    const encoding = encodingOf(this.#flags);
    if (result !== undefined) {
      const length = lineColumns(this.#terminal);
      const values = result.versions.map((version) => bodyPreview(version, length)).join(' | ');
      const shown = names.map((bytes) =>
        encoding === 'text' ? previewBytes(bytes) : formatBytes(bytes, encoding),
      );
      return `${shown.join(' ')}: ${values}`;
    }
    // No name has a tab in it that is not in quotes.
    if (encoding !== 'text') return names.map((bytes) => formatBytes(bytes, encoding)).join('\t');
    const texts = names.map(plainTextOf);
    if (texts.includes(undefined)) this.#quoted++;
    return names.map((bytes, at) => texts[at] ?? previewBytes(bytes)).join('\t');
  }
}

/** `undefined`: it would not be one word of one line. */
function plainTextOf(bytes: Uint8Array): string | undefined {
  const text = decodeText(bytes);
  return text !== undefined && isPlainText(text) && !/[\n\t]/.test(text) ? text : undefined;
}

function jsonLine({ key, result }: ScanRow): string {
  const state = result && {
    state: stateText(result.state),
    versions: result.versions.map(versionJson),
    context: toBase64Url(result.context),
    ...(result.revision !== undefined && { revision: result.revision }),
  };
  return JSON.stringify({ key: key === undefined ? null : keyJson(key), ...state });
}

/** One number at the end. */
class Count {
  readonly #terminal: Terminal;
  readonly #flags: ScanFlags;
  #keys = 0;

  constructor(terminal: Terminal, flags: ScanFlags) {
    this.#terminal = terminal;
    this.#flags = flags;
  }

  take({ progress }: ScanResponse): void {
    // With what was counted before the token.
    this.#keys = progress?.rows ?? 0;
  }

  end(isDone: boolean, token: Uint8Array): void {
    const keys = this.#keys;
    if (this.#flags.json === true)
      this.#terminal.out(`${JSON.stringify({ done: isDone, keys, resumeToken: toBase64Url(token) })}\n`);
    else if (isDone) this.#terminal.out(`${keys}\n`);
    else this.#terminal.err(`${grouped(keys)} keys so far\n`);
  }
}
