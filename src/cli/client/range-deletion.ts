/** `kindred delete` without a KEY: has a node delete all keys of a range, and shows how far it is. */

import type { Timestamp } from '../../gen/google/protobuf/timestamp.ts';
import {
  type LongRunning,
  OperationServiceDefinition,
  StartDeleteRequest,
  LongRunning_State as State,
} from '../../gen/kindred/v1/operation.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { parseBytes } from '../output/bytes-text.ts';
import { ProgressLine, percentText } from '../output/progress-line.ts';
import { timestampText } from '../output/response-text.ts';
import { clusterCommand } from '../output/suggested-command.ts';
import { type Terminal, UsageError } from '../output/terminal.ts';
import type { ClusterClient } from './client.ts';
import { type ConditionFlags, encodingOf, groupOf, type WriteFlags } from './request-options.ts';

export interface RangeDeletionFlags extends WriteFlags, ConditionFlags {
  readonly prefix?: string;
  readonly start?: string;
  readonly end?: string;
  readonly wholeGroup?: boolean;
  readonly wholeBucket?: boolean;
  readonly dryRun?: boolean;
  readonly writtenBefore?: string;
  readonly keysPerSecond?: number;
}

const lookMs = 300;

/** Waits for the end. Ctrl-C cancels it. Returns the exit code. Throws CallFailure and UsageError. */
export async function deleteRange(
  client: ClusterClient,
  flags: RangeDeletionFlags,
  terminal: Terminal,
): Promise<number> {
  const request = requestOf(flags);
  let endpoint = '';
  // Another node would begin a second deletion, which Ctrl-C would cancel without the first.
  const { operation } = await client.writeOnce((node) => {
    endpoint = node.endpoint;
    return node.call(OperationServiceDefinition, 'startDelete', request);
  });
  let now = operation as LongRunning;
  const id = { id: now.id };
  const goOn = (): string => restartCommand(flags, now.startedAt);
  const cancel = (): void => {
    void client
      .at(endpoint, true, (node) => node.call(OperationServiceDefinition, 'cancelOperation', id))
      .catch(() => undefined);
  };
  const line = new ProgressLine(terminal, flags.json === true);
  process.once('SIGINT', cancel);
  try {
    while (now.state === State.STATE_RUNNING) {
      await new Promise((resolve) => setTimeout(resolve, lookMs));
      const response = await client.at(endpoint, true, (node) =>
        node.call(OperationServiceDefinition, 'getOperation', id),
      );
      now = response.operation ?? now;
      const { progress: fraction, detail } = now;
      line.show(() => `${percentText(fraction)}  ${detail}`);
    }
  } catch (error) {
    line.clear();
    if (flags.json !== true)
      terminal.err(`Nobody knows how far the deletion has come. To go on: ${goOn()}\n`);
    throw error;
  } finally {
    process.off('SIGINT', cancel);
    line.clear();
  }
  return tellEnd(now, flags, terminal, goOn);
}

/** Options of a write that mean nothing for a range. Whoever gives one has meant a key, and its variable was not set. */
const optionsOfOneKey = [
  'level',
  'replicas',
  'context',
  'durability',
  'handoff',
  'requestId',
  'ifAbsent',
  'ifPresent',
  'ifRevision',
  'ifValue',
] as const satisfies readonly (keyof RangeDeletionFlags)[];

/** Throws UsageError unless the flags say which keys are meant, and mean no more than they say. */
function checkIsRange(flags: RangeDeletionFlags): void {
  const ofOneKey = optionsOfOneKey.find((name) => flags[name] !== undefined);
  if (ofOneKey !== undefined) {
    const option = ofOneKey.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`);
    throw new UsageError(`--${option} is for one key, and KEY is missing`);
  }
  const bounds = (['prefix', 'start', 'end'] as const).filter((name) => flags[name] !== undefined);
  const empty = bounds.find((name) => flags[name] === '');
  if (empty !== undefined) throw new UsageError(`--${empty} is empty: leave it out, or name a range`);
  const { group, wholeGroup, wholeBucket } = flags;
  if (wholeGroup === true && group === undefined) throw new UsageError('--whole-group needs a --group');
  if (bounds.length > 0 || wholeGroup === true) return;
  if (group !== undefined)
    throw new UsageError('say what to delete of the group: KEY, --prefix, --start, --end or --whole-group');
  if (wholeBucket !== true)
    throw new UsageError(
      'say what to delete: KEY, --prefix, --start, --end, --whole-group or --whole-bucket',
    );
}

function requestOf(flags: RangeDeletionFlags): StartDeleteRequest {
  checkIsRange(flags);
  const { bucket, prefix, start, end, writtenBefore } = flags;
  const bound = (text: string | undefined, what: string): Uint8Array =>
    parseBytes(text ?? '', encodingOf(flags), what);
  return StartDeleteRequest.create({
    range: {
      bucket,
      group: groupOf(flags),
      prefix: bound(prefix, '--prefix'),
      start: bound(start, '--start'),
      end: bound(end, '--end'),
    },
    wholeBucket: flags.wholeBucket ?? false,
    dryRun: flags.dryRun ?? false,
    keysPerSecondMax: flags.keysPerSecond ?? 0,
    writtenBefore: writtenBefore === undefined ? undefined : timeOf(writtenBefore),
  });
}

function timeOf(text: string): Timestamp {
  const ms = Date.parse(text);
  if (Number.isNaN(ms)) throw new UsageError('--written-before must be a time, such as 2026-01-31T12:00:00Z');
  // Times on this command line have microseconds, and dates of JavaScript do not.
  const micros = Number((/\.\d{3}(\d{1,3})/.exec(text)?.[1] ?? '').padEnd(3, '0'));
  return { seconds: Math.floor(ms / 1000), nanos: (ms % 1000) * 1e6 + micros * 1000 };
}

function restartCommand(flags: RangeDeletionFlags, startedAt: Timestamp | undefined): string {
  const { bucket, group, prefix, start, end, wholeGroup, wholeBucket, base64, hex } = flags;
  const { dryRun, keysPerSecond } = flags;
  const since = flags.writtenBefore ?? (startedAt && timestampText(startedAt)) ?? '';
  return clusterCommand(
    flags,
    'delete',
    ...(bucket === 'default' ? [] : ['--bucket', bucket]),
    ...(group === undefined ? [] : ['--group', group]),
    ...(prefix === undefined ? [] : ['--prefix', prefix]),
    ...(start === undefined ? [] : ['--start', start]),
    ...(end === undefined ? [] : ['--end', end]),
    ...(wholeGroup === true ? ['--whole-group'] : []),
    ...(wholeBucket === true ? ['--whole-bucket'] : []),
    ...(base64 === true ? ['--base64'] : hex === true ? ['--hex'] : []),
    ...(keysPerSecond === undefined ? [] : ['--keys-per-second', String(keysPerSecond)]),
    ...(dryRun === true ? ['--dry-run'] : ['--written-before', since]),
  );
}

function tellEnd(
  { state, counters, error, startedAt }: LongRunning,
  flags: RangeDeletionFlags,
  terminal: Terminal,
  goOn: () => string,
): number {
  const seen = counters['keys_seen'] ?? 0;
  const deleted = counters['keys_deleted'] ?? 0;
  const left = counters['keys_left'] ?? 0;
  const isDone = state === State.STATE_DONE;
  if (flags.json === true) {
    const started = startedAt && timestampText(startedAt);
    terminal.out(`${JSON.stringify({ done: isDone, seen, deleted, left, startedAt: started ?? null })}\n`);
  } else {
    terminal.out(flags.dryRun === true ? `${seen} keys would be deleted\n` : `${deleted} keys deleted\n`);
    if (left > 0)
      terminal.err(`${left} keys have changed meanwhile, or could not be reached, and are left\n`);
    if (!isDone) terminal.err(`${error?.message ?? 'cancelled'}. To go on: ${goOn()}\n`);
  }
  return isDone && left === 0 ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}
