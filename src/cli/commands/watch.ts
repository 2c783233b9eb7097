import { type Command, Option } from 'commander';
import { GetResponse } from '../../gen/kindred/v1/kv.ts';
import { Key } from '../../gen/kindred/v1/types.ts';
import { WatchRequest, type WatchResponse, WatchServiceDefinition } from '../../gen/kindred/v1/watch.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import {
  addKeyOptions,
  type KeyFlags,
  keyOf,
  levelOf,
  levelOption,
  parseCount,
  READ_LEVEL_NAMES,
  rangeOf,
} from '../../toolkit/client/request-options.ts';
import { interruptedMsMax, resumedStream } from '../../toolkit/client/resumed-stream.ts';
import { parseBase64, previewBytes, toBase64Url } from '../../toolkit/output/bytes-text.ts';
import {
  bodyPreview,
  keyJson,
  keyText,
  stateJson,
  timestampText,
} from '../../toolkit/output/response-text.ts';
import { bucketWords, clusterCommand, optionWords } from '../../toolkit/output/suggested-command.ts';
import { lineColumns, UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';

interface WatchFlags extends KeyFlags {
  readonly prefix?: string;
  readonly includeCurrent?: boolean;
  readonly reportExpiry?: boolean;
  readonly level?: string;
  readonly resume?: string;
  readonly count?: number;
}

/** How long the watch waits for a message before it reconnects. A node sends a keepalive every 10 seconds. */
const silentMsMax = 30_000;

export function addWatchCommand(program: Command, context: CommandContext): void {
  addKeyOptions(
    program
      .command('watch [key]')
      .description('stream the changes to a key, a prefix or a whole bucket')
      .addHelpText(
        'after',
        '\nThe watch runs until it reaches --count or you press Ctrl-C. You can continue it with --resume.\nIf no node can serve it, it retries for a minute.',
      )
      .option('--prefix <prefix>', 'watch the keys that start with this prefix')
      .option('--include-current', 'print the current values before the changes')
      .addOption(
        new Option(
          '--report-expiry',
          'report a key as deleted when it expires; implies --include-current',
        ).implies({ includeCurrent: true }),
      )
      .addOption(
        levelOption(
          "read level that the watch catches up with; a local level never waits for another region (default: the bucket's setting)",
          READ_LEVEL_NAMES,
        ),
      )
      .addOption(new Option('--count <count>', 'stop after this many changes').argParser(parseCount))
      .option('--resume <token>', 'continue from the resume token of an earlier watch of the same keys'),
  ).action(clientAction(context, watch));
}

async function watch(run: CommandRun<WatchFlags>, keyArgument: string | undefined): Promise<void> {
  const { client, flags } = run;
  const request = WatchRequest.create({
    target: targetOf(keyArgument, flags),
    resumeToken: parseBase64(flags.resume ?? '', '--resume'),
    includeCurrent: flags.includeCurrent ?? false,
    reportExpiry: flags.reportExpiry,
    consistency: flags.level === undefined ? undefined : levelOf(flags.level, READ_LEVEL_NAMES, '--level'),
  });
  const stop = run.catchInterrupt();
  const givenToken = request.resumeToken;
  const noteResume = (): void => {
    if (request.resumeToken.length > 0)
      run.note(`\nTo resume: ${resumeCommand(keyArgument, flags, request.resumeToken)}`);
  };
  stop.addEventListener('abort', noteResume);
  const messages = resumedStream(client, {
    stop,
    kind: 'watch',
    open: (endpoint, stop) =>
      client.stream(endpoint, WatchServiceDefinition, 'watch', [request], { stop, silentMsMax }),
    onWait: ({ message }) =>
      run.note(`the watch is interrupted, and retries for up to ${interruptedMsMax / 1000} s: ${message}`),
  });
  try {
    await printMessages(run, request, messages, stop);
  } catch (error) {
    if (request.resumeToken !== givenToken && !stop.aborted && error instanceof CallFailure) noteResume();
    throw error;
  }
}

/** Keeps the request's resume token up to date. */
async function printMessages(
  run: CommandRun<WatchFlags>,
  request: WatchRequest,
  messages: AsyncIterable<WatchResponse>,
  stop: AbortSignal,
): Promise<void> {
  let left = run.flags.count ?? Number.POSITIVE_INFINITY;
  for await (const whole of messages) {
    const changes = whole.changes.slice(0, left);
    left -= changes.length;
    // If --count is reached partway through a message, keep the previous token so that a resumed watch gets the remaining changes.
    const message =
      changes.length === whole.changes.length
        ? whole
        : { ...whole, changes, synced: false, completeUntil: undefined, resumeToken: request.resumeToken };
    printMessage(run, message);
    request.resumeToken = message.resumeToken;
    await run.terminal.outTaken?.();
    if (left === 0 || stop.aborted) return;
  }
}

function printMessage({ flags, terminal }: CommandRun<WatchFlags>, message: WatchResponse): void {
  if (flags.json === true) {
    terminal.out(`${JSON.stringify(messageJson(message))}\n`);
    return;
  }
  if (message.gap) terminal.err(gapText(flags.includeCurrent === true));
  for (const { key = Key.create(), state } of message.changes) {
    // With --group, don't print the group, because it is the same for all keys.
    const name =
      flags.group === undefined || key.groupKey === undefined ? keyText(key) : previewBytes(key.groupKey);
    terminal.out(`${name}: ${stateLine(state, lineColumns(terminal))}\n`);
  }
}

function resumeCommand(key: string | undefined, flags: WatchFlags, token: Uint8Array): string {
  const target = [...(key === undefined ? optionWords(flags, 'prefix') : [key]), ...bucketWords(flags)];
  const others = optionWords(flags, 'base64', 'hex', 'includeCurrent', 'reportExpiry', 'level');
  return clusterCommand(flags, 'watch', ...target, ...others, '--resume', toBase64Url(token));
}

function targetOf(keyText: string | undefined, flags: WatchFlags): WatchRequest['target'] {
  if (keyText === undefined) return { $case: 'range', value: rangeOf(flags) };
  if (flags.prefix !== undefined) throw new UsageError('KEY and --prefix cannot be used together');
  return { $case: 'key', value: keyOf(keyText, flags) };
}

function gapText(isCurrentReported: boolean): string {
  return isCurrentReported
    ? 'gap: changes may have been missed, so all current values follow\n'
    : 'gap: changes may have been missed\n';
}

/** Returns `"red"`, `(deleted)`, or all siblings: `"red" | "blue"`. */
function stateLine(state: GetResponse | undefined, length: number): string {
  const versions = state?.versions ?? [];
  return versions.length === 0
    ? '(deleted)'
    : versions.map((version) => bodyPreview(version, length)).join(' | ');
}

function messageJson({ changes, gap, synced, completeUntil, resumeToken }: WatchResponse): object {
  return {
    changes: changes.map(({ key, state, replayed }) => ({
      key: key === undefined ? null : keyJson(key),
      ...stateJson(state ?? GetResponse.create()),
      replayed,
    })),
    gap,
    synced,
    completeUntil: completeUntil === undefined ? null : timestampText(completeUntil),
    resumeToken: toBase64Url(resumeToken),
  };
}
