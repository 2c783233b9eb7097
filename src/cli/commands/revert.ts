/** `kindred revert`, for one key and for a range. */

import { type Command, Option } from 'commander';
import {
  HistoryServiceDefinition,
  RevertOutcome,
  RevertRangeRequest,
  type RevertRangeResponse,
} from '../../gen/kindred/v1/history.ts';
import type { Key } from '../../gen/kindred/v1/types.ts';
import { checkRangeSelection, type RangeSelection } from '../../toolkit/client/range-selection.ts';
import {
  addWriteOptions,
  keyOf,
  localOption,
  parseContext,
  rangeOf,
  type WriteFlags,
  writeOptionsOf,
} from '../../toolkit/client/request-options.ts';
import { resumedStream } from '../../toolkit/client/resumed-stream.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { parseBase64, toBase64Url } from '../../toolkit/output/bytes-text.ts';
import { keyJson, timestampText } from '../../toolkit/output/response-text.ts';
import {
  bucketWords,
  clusterCommand,
  optionName,
  optionWords,
} from '../../toolkit/output/suggested-command.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { listUnder } from '../help.ts';
import { clusterTimeOf, historyPointOf } from '../past-time.ts';
import { addUndoOptions, requireConfirmation, type UndoFlags, UndoReport } from '../undo-report.ts';
import { entryCells, entryJson, entryPreview } from './history.ts';
import { announcedOptions } from './write.ts';

interface RevertFlags extends WriteFlags, RangeSelection, UndoFlags {
  readonly to?: string;
  readonly writtenBefore?: string;
  readonly deletionsOnly?: boolean;
  readonly author?: string;
  readonly local?: boolean;
  readonly resume?: string;
}

/** The options that every command for the same range repeats. */
const selection = [
  'prefix',
  'start',
  'end',
  'wholeGroup',
  'wholeBucket',
  'deletionsOnly',
  'author',
  'local',
] as const;
const rangeOptions = [...selection, 'writtenBefore', 'resume'] as const;
/** A node normally reports progress every second. */
const silentMsMax = 60_000;

const help = `
With a KEY, the command restores the state before the latest write, or the one that --to selects. A
second revert therefore undoes the first. For a range, --to is required, and the command undoes every
write since then, good or bad, unless you add --deletions-only, --author or --written-before. It
never replaces a write that arrives while it runs.`;

export function addRevertCommand(program: Command, context: CommandContext): void {
  const command = program
    .command('revert [key]')
    .description('restore an earlier state of a key or a range from its history')
    .addHelpText('after', help);
  addWriteOptions(command)
    .option('--to <point>', 'a time such as 2027-03-02T09:00Z, an age such as 10m, or a version of KEY')
    .option('--prefix <prefix>', 'revert the keys that start with this prefix')
    .option('--start <key>', 'first key of the range (inclusive)')
    .option('--end <key>', 'end of the range (exclusive)')
    .option('--whole-group', 'revert all keys in the --group')
    .option('--whole-bucket', 'revert all keys in the bucket')
    .option('--deletions-only', 'bring back deleted keys with their last values, and change no other key')
    .option('--author <identity>', 'undo only the writes of this identity')
    .option(
      '--written-before <time>',
      'skip the keys that were written at or after this time or age (default: now)',
    )
    .addOption(localOption())
    .addOption(new Option('--resume <token>', 'resume an interrupted revert of a range').conflicts('dryRun'));
  addUndoOptions(command, 'the revert of a range').action(
    clientAction(context, (run: CommandRun<RevertFlags>, key: string | undefined) =>
      key === undefined ? revertRange(run) : revertKey(run, key),
    ),
  );
  listUnder(command, 'Range options:', [...rangeOptions, 'confirm'].map(optionName));
}

type Outcome = 'restored' | 'deleted' | 'unchanged' | 'changedSince' | 'outOfReach' | 'failed';

const outcomes: ReadonlyMap<RevertOutcome, Outcome> = new Map([
  [RevertOutcome.REVERT_OUTCOME_RESTORED, 'restored'],
  [RevertOutcome.REVERT_OUTCOME_DELETED, 'deleted'],
  [RevertOutcome.REVERT_OUTCOME_UNCHANGED, 'unchanged'],
  [RevertOutcome.REVERT_OUTCOME_CHANGED_SINCE, 'changedSince'],
  [RevertOutcome.REVERT_OUTCOME_OUT_OF_REACH, 'outOfReach'],
]);

async function revertKey(run: CommandRun<RevertFlags>, keyText: string): Promise<number> {
  const { client, flags, terminal } = run;
  run.key = keyText;
  const ofRange = rangeOptions.find((name) => flags[name] !== undefined);
  if (ofRange !== undefined)
    throw new UsageError(`${optionName(ofRange)} applies to a range, so it cannot be used with KEY`);
  const { dryRun = false } = flags;
  const key = keyOf(keyText, flags);
  const options = writeOptionsOf(flags);
  const context = parseContext(flags.context, '--context') ?? new Uint8Array();
  const to = flags.to === undefined ? undefined : await historyPointOf(client, flags.to, '--to');
  const request = { key, to, context, dryRun, options: dryRun ? options : announcedOptions(run, options) };
  const response = await (dryRun
    ? client.query(HistoryServiceDefinition, 'revert', request)
    : client.mutate(HistoryServiceDefinition, 'revert', request));
  const { restored, revision, replayed } = response;
  const outcome = outcomes.get(response.outcome) ?? 'failed';
  const json = { key: keyJson(key), outcome, dryRun, restored: restored.map(entryJson), revision, replayed };
  run.print({ ...json, context: toBase64Url(response.context), requestId: run.requestId }, () => {
    if (replayed)
      run.note('an earlier attempt with this request ID made the revert, so nothing new was written');
    if (outcome === 'deleted')
      terminal.out(`${dryRun ? 'would delete' : 'deleted'} the key, because it had no value at that point\n`);
    else if (outcome === 'unchanged' && !replayed) {
      terminal.out('unchanged: the key already has that state\n');
      run.note('To go further back, use --to. To revert the keys that start with this text, use --prefix.');
    }
    for (const entry of outcome === 'restored' ? restored : []) {
      const [time] = entryCells(entry);
      terminal.out(`${dryRun ? 'would restore' : 'restored'} ${entryPreview(run, entry)} from ${time}\n`);
    }
  });
  return CLIENT_EXIT.ok;
}

async function rangeRequestOf({ client, flags }: CommandRun<RevertFlags>): Promise<RevertRangeRequest> {
  checkRangeSelection(flags, 'revert');
  const { to, writtenBefore, resume = '', bucket, author } = flags;
  const { wholeBucket = false, deletionsOnly = false, local = false, dryRun = false } = flags;
  if (to === undefined)
    throw new UsageError(
      '--to is required for a range: specify a time just before the mistake, or an age such as 10m',
    );
  if (author === '') throw new UsageError('--author is empty: specify an identity or omit the option');
  const undone = deletionsOnly ? 'the deletions of' : 'what was written to';
  const by = author === undefined ? '' : ` by ${author}`;
  requireConfirmation(flags, `a revert undoes ${undone} these keys of bucket ${bucket}${by} since --to`);
  return RevertRangeRequest.create({
    ...{ range: rangeOf(flags), wholeBucket, deletionsOnly, author, local, dryRun },
    to: await clusterTimeOf(client, to, '--to'),
    writtenBefore:
      writtenBefore === undefined
        ? undefined
        : await clusterTimeOf(client, writtenBefore, '--written-before'),
    resumeToken: parseBase64(resume, '--resume'),
  });
}

async function revertRange(run: CommandRun<RevertFlags>): Promise<number> {
  const { client, flags } = run;
  const request = await rangeRequestOf(run);
  const totals = { restored: 0, deleted: 0, unchanged: 0, changedSince: 0, outOfReach: 0, failed: 0 };
  const report = new UndoReport(run, 'revert', totals);
  const { dryRun } = request;
  const times = (): { to: string | undefined; writtenBefore: string | undefined } => ({
    to: request.to && timestampText(request.to),
    writtenBefore: request.writtenBefore && timestampText(request.writtenBefore),
  });
  let done = false;
  const resume = (): string | undefined =>
    done || dryRun || request.resumeToken.length === 0 ? undefined : toBase64Url(request.resumeToken);
  // The times are fixed, so the command changes no key that was written after this run started.
  const confirmed = (): string => {
    const fixed = { ...flags, ...times(), resume: resume(), confirm: flags.bucket };
    const words = optionWords(
      fixed,
      ...selection,
      'base64',
      'hex',
      'to',
      'writtenBefore',
      'resume',
      'confirm',
    );
    return clusterCommand(flags, 'revert', ...bucketWords(flags), ...words);
  };
  const result = (): object => ({
    bucket: flags.bucket,
    ...times(),
    dryRun,
    done,
    ...totals,
    resumeToken: resume(),
  });
  const summary = (): string =>
    `${report.totalsText} (as of ${times().to})${done || dryRun ? '' : ', not counting the writes that were in flight'}`;
  run.whenUnknown = 'finish the revert with the command above, which is safe to repeat';
  run.whenNotApplied = 'the keys that were already reverted stay that way';
  const messages = resumedStream<RevertRangeResponse>(client, {
    stop: run.catchInterrupt(),
    open: (endpoint, stop) =>
      client.stream(endpoint, HistoryServiceDefinition, 'revertRange', [request], { stop, silentMsMax }),
  });
  try {
    for await (const message of messages) {
      run.soFar = result;
      totals.unchanged += message.unchanged;
      for (const { key, outcome, reason } of message.keys) {
        const name = outcomes.get(outcome) ?? 'failed';
        totals[name]++;
        await report.printKey(key as Key, name, name === 'changedSince' ? laterWrite : reason || undefined);
      }
      request.resumeToken = message.resumeToken;
      request.writtenBefore = message.writtenBefore;
      done = message.done;
      if (done) break;
      run.progress.show(() => report.totalsText);
    }
  } catch (error) {
    if (run.soFar !== undefined) report.printFailure(summary(), confirmed());
    throw error;
  }
  run.print(result(), `${summary()}\n`);
  report.printNextStep(
    confirmed(),
    `no key matches in bucket ${flags.bucket}. For another bucket, use --bucket`,
  );
  return done && totals.outOfReach + totals.failed === 0 ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

const laterWrite = 'the revert keeps its latest write';
