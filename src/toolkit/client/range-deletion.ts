/** `kindred delete` without a KEY: starts a range deletion on a node and shows its progress. */

import { setTimeout as sleep } from 'node:timers/promises';
import { pause } from '../../../clients/typescript/src/waiting.ts';
import type { Timestamp } from '../../gen/google/protobuf/timestamp.ts';
import {
  type LongRunning,
  OperationServiceDefinition,
  StartDeleteRequest,
  LongRunning_State as State,
} from '../../gen/kindred/v1/operation.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { percentText } from '../output/progress-line.ts';
import { timestampText } from '../output/response-text.ts';
import { bucketWords, clusterCommand, optionWords } from '../output/suggested-command.ts';
import { UsageError } from '../output/terminal.ts';
import type { CommandRun } from '../run-command.ts';
import { checkRangeSelection, type RangeSelection } from './range-selection.ts';
import { type ConditionFlags, rangeOf, type WriteFlags } from './request-options.ts';

export interface RangeDeletionFlags extends WriteFlags, ConditionFlags, RangeSelection {
  readonly cancel?: string;
  readonly dryRun?: boolean;
  readonly local?: boolean;
  readonly writtenBefore?: string;
  readonly keysPerSecond?: number;
}

const pollMs = 300;
/** The command prints the deletion's ID after this many polls, because the deletion continues if the command is killed. */
const quietPolls = 5;

/** Waits for the deletion and returns the exit code. Ctrl-C cancels the deletion. Throws CallFailure and UsageError. */
export async function deleteRange(run: CommandRun<RangeDeletionFlags>): Promise<number> {
  const { client, flags } = run;
  if (flags.cancel !== undefined) return await cancelDeletion(run, flags.cancel);
  run.whenUnknown =
    'run the command again with the same --endpoint; that node rejects it while the first deletion is still running';
  const request = requestOf(flags);
  let endpoint = '';
  // Don't fail over after sending: another node would start a second deletion, and Ctrl-C would cancel only that one.
  const { operation } = await client.writeOnce((node) => {
    endpoint = node.endpoint;
    return node.call(OperationServiceDefinition, 'startDelete', request);
  });
  let now = operation as LongRunning;
  const id = { id: now.id };
  const goOn = (): string => restartCommand(flags, now.startedAt);
  const interrupted = run.catchInterrupt();
  let method: 'getOperation' | 'cancelOperation' = 'getOperation';
  const cancel = clusterCommand(flags, 'delete', '--cancel', now.id);
  for (let polls = 0; now.state === State.STATE_RUNNING; polls++) {
    if (polls === quietPolls) run.note(`To stop the deletion, press Ctrl-C or run: ${cancel}`);
    // The node holds a poll for a moment, so the first one usually sees the end of a small deletion.
    await (method === 'cancelOperation' ? sleep(pollMs) : pause(polls === 0 ? 1 : pollMs, interrupted));
    method = interrupted.aborted ? 'cancelOperation' : 'getOperation';
    try {
      const response = await client.at(endpoint, true, (node) =>
        node.call(OperationServiceDefinition, method, id),
      );
      now = response.operation ?? now;
    } catch (error) {
      run.note(`The deletion may still be running. To stop it: ${cancel}`);
      if (method === 'getOperation')
        run.note(`The progress of the deletion is unknown. To resume: ${goOn()}`);
      throw error;
    }
    const { progress: fraction, detail } = now;
    run.progress.show(() => `${percentText(fraction)}  ${detail}`);
  }
  const { keys_seen: seen = 0, keys_deleted: deleted = 0 } = now.counters;
  const { keys_skipped: skipped = 0, keys_left: failed = 0 } = now.counters;
  const left = skipped + failed;
  const done = now.state === State.STATE_DONE;
  const startedAt = now.startedAt === undefined ? null : timestampText(now.startedAt);
  const text = flags.dryRun === true ? `${seen} keys would be deleted\n` : `${deleted} keys deleted\n`;
  run.print({ done, seen, deleted, left, startedAt }, text);
  if (skipped > 0) run.note(`${skipped} keys were kept, because they have newer values`);
  if (failed > 0)
    run.note(`${failed} keys could not be deleted: check "kindred status", and run the command again`);
  if (!done) run.note(`${now.error?.message ?? 'canceled'}. To resume: ${goOn()}`);
  return done && left === 0 ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

/** Cancels a deletion through any node, and waits until it has stopped. */
async function cancelDeletion(run: CommandRun<RangeDeletionFlags>, id: string): Promise<number> {
  for (; ; await sleep(pollMs)) {
    const { operation } = await run.client.mutate(OperationServiceDefinition, 'cancelOperation', { id });
    const { state, counters } = operation as LongRunning;
    if (state === State.STATE_RUNNING) continue;
    const canceled = state === State.STATE_CANCELLED;
    const deleted = counters['keys_deleted'] ?? 0;
    run.print({ canceled, deleted }, `${canceled ? 'canceled' : 'already ended'}; ${deleted} keys deleted\n`);
    return canceled ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
  }
}

function requestOf(flags: RangeDeletionFlags): StartDeleteRequest {
  checkRangeSelection(flags, 'delete');
  const { writtenBefore } = flags;
  return StartDeleteRequest.create({
    range: rangeOf(flags),
    wholeBucket: flags.wholeBucket ?? false,
    dryRun: flags.dryRun ?? false,
    local: flags.local,
    keysPerSecondMax: flags.keysPerSecond ?? 0,
    writtenBefore: writtenBefore === undefined ? undefined : timeOf(writtenBefore),
  });
}

function timeOf(text: string): Timestamp {
  const ms = Date.parse(text);
  // Date.parse takes an age such as 3600 for a year, which would select every key.
  const isAge = /^[+-]?\d+$/.test(text) && ms > Date.now();
  if (Number.isNaN(ms) || isAge)
    throw new UsageError('--written-before must be a time, such as 2026-01-31T12:00:00Z');
  // The CLI prints times with microseconds, but a JavaScript Date has only milliseconds.
  const micros = Number((/\.\d{3}(\d{1,3})/.exec(text)?.[1] ?? '').padEnd(3, '0'));
  return { seconds: Math.floor(ms / 1000), nanos: (ms % 1000) * 1e6 + micros * 1000 };
}

function restartCommand(flags: RangeDeletionFlags, startedAt: Timestamp | undefined): string {
  const since = flags.writtenBefore ?? (startedAt && timestampText(startedAt)) ?? '';
  return clusterCommand(
    flags,
    'delete',
    ...bucketWords(flags),
    ...optionWords(
      flags,
      'prefix',
      'start',
      'end',
      'wholeGroup',
      'wholeBucket',
      'base64',
      'hex',
      'keysPerSecond',
      'local',
    ),
    ...(flags.dryRun === true
      ? ['--dry-run', ...optionWords(flags, 'writtenBefore')]
      : ['--written-before', since]),
  );
}
