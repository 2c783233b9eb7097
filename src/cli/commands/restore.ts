import { stat } from 'node:fs/promises';
import { basename, dirname } from 'node:path';
import { type Command, Option } from 'commander';
import { identitiesIn } from '../../backup/core/cluster-identity.ts';
import type { ImportTotals } from '../../backup/import-run.ts';
import { requireOneCluster } from '../../backup/one-cluster.ts';
import type { PlannedBucket } from '../../backup/planned-bucket.ts';
import { nodeIdentities } from '../../backup/repository/node-identities.ts';
import { restoreAccess, savedAccess } from '../../backup/restore-access.ts';
import {
  accessNotes,
  accessOmittedNote,
  bucketNotes,
  changesText,
  type RestoreFlags,
  rejectOtherPolicy,
  restoreCommand,
  restoredNotes,
} from '../../backup/restore-notes.ts';
import { type Protection, protectRestoredData } from '../../backup/restore-protection.ts';
import { bucketImport, createBucket, hasCounter, planBuckets } from '../../backup/restore-run.ts';
import { rejectUnsafeMerge } from '../../backup/restore-target.ts';
import type { SavedBackup, SavedBucket } from '../../backup/saved-backup.ts';
import { grouped } from '../../core/failure.ts';
import { copiesMax } from '../../core/layout/owner-class.ts';
import { shellWord } from '../../core/shell-words.ts';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import { CallFailure } from '../../toolkit/client/failure.ts';
import { addConnectionOptions } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { recordsText, TimeLeft } from '../../toolkit/output/progress-line.ts';
import { clusterCommand, optionWords } from '../../toolkit/output/suggested-command.ts';
import { type Terminal, UsageError } from '../../toolkit/output/terminal.ts';
import { type CommandContext, type CommandRun, clientAction } from '../../toolkit/run-command.ts';
import { addSourceOptions, openSource, type SourceFlags, singleValue } from '../backup-source.ts';
import { listUnder } from '../help.ts';
import { wholeNumber } from '../number-options.ts';
import { listBackups, printSettings } from './restore-list.ts';

export function addRestoreCommand(program: Command, context: CommandContext): void {
  const command = addConnectionOptions(
    addSourceOptions(program.command('restore').description('verify a backup, then merge it into a cluster')),
  )
    .addOption(
      new Option('--check', 'verify the backup without restoring it').conflicts(['into', 'replication']),
    )
    .addOption(
      new Option('--list', 'list the backups in --repo').conflicts([
        'check',
        'at',
        'bucket',
        'into',
        'replication',
      ]),
    )
    .addOption(
      new Option(
        '--settings',
        "print the members and buckets of the backup's cluster as a YAML configuration file, or as JSON with --json",
      ).conflicts(['check', 'list', 'bucket', 'into', 'replication']),
    )
    .addOption(
      new Option(
        '--allow-incomplete',
        'restore what is left of a corrupt or incomplete backup, and report what is missing',
      ).conflicts(['check', 'list', 'settings']),
    )
    .addOption(
      new Option(
        '--keep-permissions',
        "leave this cluster's roles, identities and access mode as they are, even if the backup's cluster was stricter",
      ).conflicts(['list', 'settings']),
    )
    .addOption(
      new Option(
        '--merge',
        'resume a restore, or restore into buckets that are in use, even if that brings back deleted keys or keeps older linearizable values',
      ).conflicts(['list', 'settings']),
    )
    .option('-b, --bucket <name>', 'restore only this bucket', singleValue)
    .option('--into <name>', 'restore the --bucket under this name, creating the bucket if necessary')
    .option(
      '--replication <copies>',
      'replication factor of the buckets that the restore creates, in each of their regions (default: as in the backup, but at least the cluster default)',
      wholeNumber(1, copiesMax),
    )
    .action(clientAction(context, restore));
  listUnder(command, 'Inspection options:', ['--check', '--list', '--settings']);
}

type Flags = RestoreFlags & SourceFlags & { readonly list?: boolean; readonly settings?: boolean };

async function restore(run: CommandRun<Flags>, directory: string | undefined): Promise<number> {
  const { flags } = run;
  const { bucket, into } = flags;
  if (into !== undefined && bucket === undefined) throw new UsageError('--into requires --bucket');
  if (flags.list === true) return await listBackups(run, directory);
  if (directory !== undefined) await rejectFile(directory, flags);
  if (flags.settings === true) return await printSettings(run, directory);
  const incomplete = flags.allowIncomplete === true ? 'allowed' : 'optional';
  const { backup, buckets } = await openSource(run, directory, bucket, incomplete);
  const { manifest } = backup;
  const notes = buckets.flatMap(({ warnings }) => warnings);
  if (manifest.incomplete !== undefined)
    notes.push(`the backup may be incomplete, because ${manifest.incomplete}`);
  if (bucket === undefined && savedAccess(manifest) === undefined) notes.push(accessOmittedNote);
  for (const text of notes) run.note(text);
  if (flags.check !== true) return await restoreBuckets(run, backup, buckets, notes);
  const { cluster, begun, finished } = manifest;
  const records = buckets.reduce((sum, one) => sum + one.records, 0);
  // Given its start time, --at would select the backup before this one.
  const time = flags.repo === undefined ? `started at ${begun}` : `finished at ${finished}`;
  run.print(
    { cluster, begun, finished, records, good: true, notes },
    `the backup is valid: ${recordsText(records)} from cluster ${cluster}, ${time}\n`,
  );
  return CLIENT_EXIT.ok;
}

async function restoreBuckets(
  run: CommandRun<Flags>,
  backup: SavedBackup,
  selected: readonly SavedBucket[],
  notes: string[],
): Promise<number> {
  const { client, flags, terminal } = run;
  const { bucket, into, json } = flags;
  const { manifest } = backup;
  const report: RestoreReport = { buckets: [], notes, incomplete: new Set() };
  run.whenUnknown = 'run the command again with --merge, which resumes the restore';
  run.whenNotApplied = 'only the last step was rejected, and anything that was restored before it remains';
  run.soFar = () => (report.buckets.length > 0 ? reportJson(report) : undefined);
  const note = (text: string): void => {
    report.notes.push(text);
    run.note(text);
  };
  const noteLoss = (name: string, text: string): void => {
    report.incomplete.add(name);
    note(`bucket ${name} ${text}`);
  };
  for (const { name, records, unfinished } of selected)
    if (unfinished !== undefined)
      noteLoss(name, `${records === 0 ? 'is missing' : 'lacks records'}, because ${unfinished}`);
  const buckets = selected.filter(({ records, unfinished }) => records > 0 || unfinished === undefined);
  const records = buckets.reduce((sum, one) => sum + one.records, 0);
  if (flags.repo !== undefined)
    run.note(
      `restoring the backup that started at ${manifest.begun} and finished at ${manifest.finished}, from cluster ${backup.cluster}`,
    );
  const interrupted = run.catchInterrupt();
  let isWhole = false;
  let unfinished = 'the restore is incomplete. It is safe to run it again';
  let hasLinearizableCounters = false;
  try {
    const { planned, protection } = await prepare(run, backup, buckets, note, interrupted);
    const timeLeft = new TimeLeft();
    const progressText = (): string => {
      const done = report.buckets.reduce((sum, { totals }) => sum + totals.done, 0);
      return `${recordsText(done)}, ${timeLeft.text(done / records)}`;
    };
    for (const one of buckets) {
      if (interrupted.aborted) break;
      const target = into ?? one.name;
      const isLinearizable = planned.some(
        ({ name, settings }) => name === target && settings['conflict_policy'] === 'linearizable',
      );
      const importRun = bucketImport(client, backup, one.name, {
        into: target,
        signal: interrupted,
        onRecords: (batch) => {
          hasLinearizableCounters ||= isLinearizable && batch.some(hasCounter);
        },
        onLoss: flags.allowIncomplete === true ? (text) => noteLoss(one.name, text) : undefined,
        onProgress: () => run.progress.show(() => `${target}: ${progressText()}`),
      });
      report.buckets.push({ bucket: one.name, into: target, totals: importRun.totals });
      await importRun.run();
    }
    if (hasLinearizableCounters)
      note(
        'the backup has counters in a linearizable bucket. If they are exact counters, their writers are not restored. Client libraries register again automatically, and other clients must do so when they get WRITER_EXPIRED',
      );
    if (bucket === undefined && !interrupted.aborted) {
      const incomplete = report.buckets.filter(({ totals }) => totals.failed > 0).map((one) => one.into);
      // Such a cluster got its rules before the records, so an operator has deleted any that it now lacks.
      const isNew = protection?.isInUse === false;
      const access = await restoreAccess(client, manifest, [...incomplete, ...report.incomplete], {
        isNew,
        quotasOnly: flags.keepPermissions === true || isNew,
      });
      for (const text of accessNotes(access, flags)) note(text);
      if (access.kind === 'failed') {
        if (incomplete.length === 0)
          unfinished = 'all records are restored. To finish the restore, run it again with all nodes up';
        run.whenNotApplied = `the request to add ${changesText(access.missing)} was rejected, but the restored records remain`;
        throw access.failure;
      }
    }
    isWhole = !interrupted.aborted;
  } finally {
    run.progress.clear();
    if (json !== true) reportBuckets(report, terminal);
    if (interrupted.aborted)
      unfinished =
        'interrupted. The counts may omit records that were already stored. It is safe to run the restore again';
    if (!isWhole && report.buckets.length > 0)
      run.note(`${unfinished}: ${restoreCommand(backup.words, { ...flags, merge: true })}`);
  }
  const isRestored = isWhole && report.buckets.every(({ totals }) => totals.failed === 0);
  if (isRestored) for (const text of await nextSteps(run, backup, report)) note(text);
  if (json === true) terminal.out(`${JSON.stringify(reportJson(report))}\n`);
  return isRestored && report.incomplete.size === 0 ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

async function nextSteps(
  { client, flags }: CommandRun<Flags>,
  backup: SavedBackup,
  { incomplete }: RestoreReport,
): Promise<string[]> {
  if (incomplete.size > 0)
    return [
      `the restore is incomplete. To fill the gaps in ${[...incomplete].join(', ')}, restore an earlier backup with --bucket NAME --merge. Keys that were deleted since that backup may then reappear`,
    ];
  if (flags.repo === undefined || flags.bucket !== undefined) return [];
  const saved = identitiesIn(backup.nodes);
  const live = await nodeIdentities(client, backup.manifest.cluster).catch((error) => {
    // The restore has succeeded, and the advice is harmless if it doesn't apply.
    if (error instanceof CallFailure) return {};
    throw error;
  });
  return !identitiesIn(live).some((identity) => saved.includes(identity))
    ? [
        `if this cluster replaces ${backup.cluster}, add --take-over ${shellWord(backup.cluster)} to its next backup to ${flags.repo}. A copy needs its own repository`,
      ]
    : [];
}

/** Throws UsageError, with the command to use instead, if `path` is a file. */
async function rejectFile(path: string, flags: RestoreFlags): Promise<void> {
  // Ignore stat errors. Reading the manifest will report the problem.
  if ((await stat(path).catch(() => undefined))?.isFile() !== true) return;
  if (basename(path) === 'backup.json')
    throw new UsageError(`specify the backup's directory: ${restoreCommand([dirname(path)], flags)}`);
  throw new UsageError(
    `${path} is a file, but a backup is a directory. To load an export or another data file: ${clusterCommand(flags, 'import', path, ...optionWords({ bucket: flags.into ?? flags.bucket }, 'bucket'))}`,
  );
}

/** Sets up permissions and missing buckets before any record is sent, so that a rejected restore fails early. Throws UsageError and CallFailure. */
async function prepare(
  { client, flags }: CommandRun<Flags>,
  backup: SavedBackup,
  buckets: readonly SavedBucket[],
  note: (text: string) => void,
  interrupted: AbortSignal,
): Promise<{ readonly planned: readonly PlannedBucket[]; readonly protection: Protection | undefined }> {
  const { manifest, words } = backup;
  await requireOneCluster(client);
  const names = buckets.map(({ name }) => name);
  const planned = await planBuckets(client, manifest, names, flags);
  // With --into, the user has chosen the target bucket deliberately.
  if (flags.into === undefined) for (const one of planned) rejectOtherPolicy(one, words, flags);
  await rejectUnsafeMerge(client, backup, planned, flags, interrupted);
  // An interrupted check hasn't shown that the target may be changed.
  if (interrupted.aborted) return { planned, protection: undefined };
  const protection = await protectRestoredData(client, manifest, flags);
  for (const text of restoredNotes(protection?.changes ?? [])) note(text);
  // Advance the revision counter past the revisions that the source cluster used. Do this before creating the buckets, because
  // clients may acquire locks as soon as a bucket exists.
  const linearizable = planned.find(({ settings }) => settings['conflict_policy'] === 'linearizable');
  if (linearizable !== undefined) {
    const request = { bucket: linearizable.name, minRevision: manifest.recentRevision };
    await client.mutate(ClusterServiceDefinition, 'advanceRevisions', request);
  }
  for (const one of planned) {
    if (!one.exists) await createBucket(client, one);
    for (const text of bucketNotes(one, words, flags)) note(text);
  }
  return { planned, protection };
}

interface RestoreReport {
  readonly buckets: RestoredBucket[];
  readonly notes: string[];
  /** The buckets that the backup doesn't have in full. */
  readonly incomplete: Set<string>;
}

interface RestoredBucket {
  readonly bucket: string;
  readonly into: string;
  readonly totals: ImportTotals;
}

function reportJson({ buckets, notes, incomplete }: RestoreReport): object {
  const reported = buckets.map(({ bucket, into, totals: { done: _, ...totals } }) => ({
    bucket,
    into,
    ...totals,
  }));
  return { buckets: reported, ...(incomplete.size > 0 && { incomplete: [...incomplete] }), notes };
}

function reportBuckets({ buckets }: RestoreReport, terminal: Terminal): void {
  for (const { into, totals } of buckets) {
    const { merged, contained, kept, failed, failures } = totals;
    terminal.out(`${into}: ${recordsText(merged)}, ${grouped(contained)} already present\n`);
    if (kept > 0)
      terminal.err(
        `${into}: keys that kept a different value, which may be older than the saved one: ${grouped(kept)}. A restore never overwrites a linearizable key, but "kindred rewind" does\n`,
      );
    for (const failure of failures) terminal.err(`${failure}\n`);
    if (failed > 0) terminal.err(`${into}: failed to restore ${recordsText(failed)}\n`);
  }
}
