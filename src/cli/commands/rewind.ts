import { existsSync } from 'node:fs';
import { type Command, Option } from 'commander';
import { clusterTimeMs } from '../../backup/cluster-time.ts';
import { clusterCalls } from '../../backup/rewind/key-calls.ts';
import type { KeyOutcome } from '../../backup/rewind/key-rewind.ts';
import { liveBucket } from '../../backup/rewind/live-bucket.ts';
import { originNote } from '../../backup/rewind/origin-note.ts';
import { RewindRun } from '../../backup/rewind/rewind-run.ts';
import { grouped } from '../../core/failure.ts';
import { shellWord } from '../../core/shell-words.ts';
import { asFailure, CallFailure } from '../../toolkit/client/failure.ts';
import { addKeyOptions, type RangeFlags, rangeOf } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { TimeLeft } from '../../toolkit/output/progress-line.ts';
import { bucketWords, clusterCommand, optionWords } from '../../toolkit/output/suggested-command.ts';
import { UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { addSourceOptions, openSource, type SourceFlags, singleValue } from '../backup-source.ts';
import { addUndoOptions, requireConfirmation, type UndoFlags, UndoReport } from '../undo-report.ts';

interface RewindFlags extends RangeFlags, SourceFlags, UndoFlags {
  readonly only?: string;
  readonly missingOnly?: boolean;
  readonly deleteNew?: boolean;
}

export function addRewindCommand(program: Command, context: CommandContext): void {
  const command = program
    .command('rewind')
    .description('put keys back as they were in a backup, undoing later writes')
    .addHelpText(
      'after',
      '\nThe command rewinds the whole bucket, unless you pass --only, --prefix or --group. It also undoes\n' +
        'good writes, so stop the writers of those keys first. It is safe to run it again.',
    );
  addKeyOptions(addSourceOptions(command))
    .addOption(new Option('--only <key>', 'rewind only this key').argParser(singleValue).conflicts('prefix'))
    .option('--prefix <prefix>', 'rewind only keys that start with this prefix', singleValue)
    .option('--missing-only', 'bring back deleted keys, but change no key that has a value')
    .addOption(
      new Option('--delete-new', 'also delete the keys that the backup does not have').conflicts(
        'missingOnly',
      ),
    );
  addUndoOptions(command, 'the rewind')
    .hook('preAction', () => {
      const { key, cert } = command.opts<RewindFlags>();
      if (key !== undefined && cert === undefined && !existsSync(key))
        command.error(
          `error: --key specifies a TLS private key. To rewind one key, use --only ${shellWord(key)}`,
        );
    })
    .action(clientAction(context, rewind));
}

async function rewind(run: CommandRun<RewindFlags>, directory: string | undefined): Promise<number> {
  const { client, flags } = run;
  const { bucket: name, only, dryRun = false, missingOnly = false, deleteNew = false } = flags;
  const empty = (['only', 'prefix'] as const).find((flag) => flags[flag] === '');
  if (empty !== undefined) throw new UsageError(`--${empty} is empty: specify a value or omit the option`);
  const range = rangeOf({ ...flags, ...(only !== undefined && { prefix: only }) });
  requireConfirmation(
    flags,
    `a rewind discards what was written to these keys of bucket ${name} after the backup`,
  );
  const { backup, buckets } = await openSource(run, directory, name);
  const { begun, finished, configuration } = backup.manifest;
  const settings = configuration.buckets.find((one) => one.name === name) ?? { name };
  const restore = clusterCommand(flags, 'restore', ...backup.words, '--bucket', name);
  const { cluster, ...live } = await liveBucket(client, settings, restore);
  const notes = buckets.flatMap(({ warnings }) => warnings);
  const origin = await originNote(client, backup, cluster);
  if (origin !== undefined)
    notes.push(deleteNew ? `${origin}, so --delete-new deletes the keys that only this cluster has` : origin);
  const timeMs = await clusterTimeMs(client).catch(asFailure);
  const startedMs = performance.now();
  if (timeMs instanceof CallFailure)
    notes.push(`${timeMs.message}. Saved values that have a TTL can't be written`);
  for (const note of notes) run.note(note);

  const signal = run.catchInterrupt();
  let shown = { phase: '', timeLeft: new TimeLeft() };
  const rewindRun = new RewindRun(
    clusterCalls(client, signal),
    { count: buckets[0]?.records ?? 0, read: () => backup.records(name) },
    {
      ...live,
      range,
      isOneKey: only !== undefined,
      dryRun,
      missingOnly,
      deleteNew,
      signal,
      nowMicros: () =>
        typeof timeMs === 'number' ? Math.floor((timeMs + performance.now() - startedMs) * 1_000) : undefined,
      onKey: (key, outcome): Promise<void> =>
        report.printKey(
          key,
          outcome.kind,
          outcome.kind === 'failed' ? outcome.problem : reasons[outcome.kind],
        ),
      onProgress(phase, fraction) {
        if (phase !== shown.phase) shown = { phase, timeLeft: new TimeLeft() };
        run.progress.show(() => `${name}: ${phase}: ${shown.timeLeft.text(fraction)}`);
      },
    },
  );
  const { totals } = rewindRun;
  const report = new UndoReport(run, 'rewind', totals);
  const result = (done: boolean): object => ({ bucket: name, begun, dryRun, done, ...totals, notes });
  // --at selects a backup by the time that it finished.
  const summary = (): string => `${report.totalsText} (backup from ${finished ?? begun})`;
  const selection = optionWords(flags, 'only', 'prefix', 'base64', 'hex', 'missingOnly', 'deleteNew');
  const words = [...backup.words, ...bucketWords(flags), ...selection, '--confirm', name];
  const confirmed = clusterCommand(flags, 'rewind', ...words);
  run.whenUnknown = 'run the command again; rewinding twice is safe';
  run.whenNotApplied = 'only this write was rejected, and the keys that were already rewound stay that way';
  run.soFar = () => result(false);
  try {
    await rewindRun.run();
  } catch (error) {
    report.printFailure(summary(), confirmed);
    throw error;
  }
  for (const note of closingNotes(rewindRun, restore)) {
    notes.push(note);
    run.note(note);
  }
  run.print(result(!signal.aborted), `${summary()}\n`);
  report.printNextStep(confirmed, noKeysText(flags));
  return signal.aborted || totals.failed > 0 ? CLIENT_EXIT.failed : CLIENT_EXIT.ok;
}

function closingNotes({ totals, needingRoom, denial }: RewindRun, restore: string): readonly string[] {
  const keys = (count: number): string => `${grouped(count)} ${count === 1 ? 'key' : 'keys'}`;
  const room = `the bucket or a disk is full, so ${keys(needingRoom)} can be written only if the deletions free enough space. A key that doesn't fit keeps its live value`;
  const denied = `${denial}. The rewind needs that permission, and without it, a dry run doesn't check quotas or disks`;
  const skipped = `to bring back a skipped key that isn't a lock, copy its value from a restored bucket: ${restore} --into NAME`;
  return [
    ...(totals.skipped > 0 ? [skipped] : []),
    ...(needingRoom > 0 ? [room] : []),
    ...(denial === undefined ? [] : [denied]),
  ];
}

const reasons: Partial<Record<KeyOutcome['kind'], string>> = {
  skipped: 'it has a TTL, so it may be a lock',
  raced: 'another client wrote it during the rewind',
};

function noKeysText({ bucket, group, prefix, only, repo }: RewindFlags): string {
  const mayBeGrouped = group === undefined && (prefix ?? only) !== undefined;
  const earlier =
    repo === undefined
      ? ''
      : '. If the backup was made after the mistake, choose an earlier one with --at; "kindred restore --list" shows the times';
  return `no key in the backup matches in bucket ${bucket}. For another bucket, use --bucket${earlier}${mayBeGrouped ? '. For keys in a group, add --group' : ''}`;
}
