/** `kindred backup --repo` and `kindred backup --new-key`. */

import type { AddressInfo } from 'node:net';
import { type Command, InvalidArgumentError } from 'commander';
import { createKeyFile, keyFileVariable } from '../../backup/repository/backup-key.ts';
import { type BackupDependencies, BackupMemory } from '../../backup/repository/backup-options.ts';
import { clusterSource } from '../../backup/repository/backup-source.ts';
import type { StoredBackup } from '../../backup/repository/manifest.ts';
import { openRepository, repositoryEnv } from '../../backup/repository/open-repository.ts';
import { backUpAndPrune, type RetentionOptions } from '../../backup/repository/prune.ts';
import { Scheduler } from '../../backup/repository/scheduler.ts';
import { serveMetrics } from '../../backup/repository/scheduler-metrics.ts';
import { shellWord } from '../../core/shell-words.ts';
import type { ConnectionFlags } from '../../toolkit/client/request-options.ts';
import { CLIENT_EXIT } from '../../toolkit/exit-code.ts';
import { expandHome } from '../../toolkit/home-path.ts';
import { roundBytesText } from '../../toolkit/output/bytes-text.ts';
import { formatDurationMs, parseDurationMs } from '../../toolkit/output/duration-text.ts';
import { bucketProgress, recordsText } from '../../toolkit/output/progress-line.ts';
import { optionName } from '../../toolkit/output/suggested-command.ts';
import { CommandError, UsageError } from '../../toolkit/output/terminal.ts';
import type { CommandRun } from '../../toolkit/run-command.ts';
import { notifyStarted } from '../../toolkit/service-manager.ts';

export interface BackupFlags extends ConnectionFlags {
  readonly local?: boolean;
  readonly allowIncomplete?: boolean;
  readonly repo?: string;
  readonly newKey?: string;
  readonly encryption: boolean;
  readonly every?: string;
  readonly keep?: string;
  readonly fullEvery?: string;
  readonly takeOver?: string;
  readonly metricsPort?: { readonly host: string; readonly port: number };
}

type Settings = Omit<RetentionOptions, 'note' | 'onProgress' | 'onBackup'>;

const defaultFullEvery = '2d';

export function addRepositoryOptions(command: Command): Command {
  return command
    .option(
      '--repo <repository>',
      'add a backup to this folder or s3://BUCKET/PATH, encrypted with the key in the file $KINDRED_BACKUP_KEY_FILE',
    )
    .option('--new-key <file>', 'create a key file for --repo, instead of making a backup')
    .option(
      '--no-encryption',
      'use --repo without a key, or write a directory although $KINDRED_BACKUP_KEY_FILE is set',
    )
    .option(
      '--every <duration>',
      'keep running, and back up whenever the newest backup in --repo is this old',
    )
    .option(
      '--keep <duration>',
      'prune the chains that closed this long before the newest successful backup, except the three newest intact ones (default: keep everything)',
    )
    .option(
      '--full-every <duration>',
      `close a chain of incremental backups after this long, and start a new one with a full backup (default: ${defaultFullEvery})`,
    )
    .option(
      '--take-over <cluster>',
      'let this cluster replace that one, as "kindred restore --list" names it, as the owner of --repo',
    )
    .option(
      '--metrics-port <[host:]port>',
      'with --every, serve /metrics and /healthz on this port; the default host is 127.0.0.1',
      parseListenAddress,
    );
}

/** Throws UsageError if an option that needs `--repo` is set. */
export function rejectRepositoryOptions(flags: BackupFlags): void {
  const flag = (['every', 'keep', 'fullEvery', 'takeOver', 'metricsPort'] as const).find(
    (name) => flags[name] !== undefined,
  );
  if (flag !== undefined) throw new UsageError(`${optionName(flag)} requires --repo`);
}

export async function createKey(run: CommandRun, file: string): Promise<number> {
  const publicKey = await createKeyFile(expandHome(file));
  run.print(
    { file, publicKey },
    `created ${file}. Keep a copy away from the cluster and its backups, because they can't be restored without it\n` +
      `  To use it: export ${keyFileVariable}=${shellWord(file)}\n`,
  );
  return CLIENT_EXIT.ok;
}

export async function backUpToRepository(run: CommandRun<BackupFlags>, location: string): Promise<number> {
  const { flags, client } = run;
  const { environment } = run.terminal;
  const everyMs = flags.every === undefined ? undefined : parseDurationMs(flags.every, '--every');
  const keepMs = flags.keep === undefined ? undefined : parseDurationMs(flags.keep, '--keep');
  const fullEveryMs = parseDurationMs(flags.fullEvery ?? defaultFullEvery, '--full-every');
  if (everyMs === undefined && flags.metricsPort !== undefined)
    throw new UsageError('--metrics-port requires --every');
  if (everyMs !== undefined && everyMs < 1000)
    throw new UsageError(`--every is "${flags.every}", but must be at least 1s`);
  if (Boolean(environment[keyFileVariable]) !== flags.encryption)
    throw new UsageError(
      flags.encryption
        ? `--repo requires a key. Create one with "kindred backup --new-key FILE" and set ${keyFileVariable}=FILE, or add --no-encryption`
        : `${keyFileVariable} is set: unset it, or leave out --no-encryption`,
    );
  const terminated = new AbortController();
  const onTerminate = (): void => terminated.abort();
  const signal = AbortSignal.any([run.catchInterrupt(), terminated.signal]);
  process.once('SIGTERM', onTerminate);
  try {
    const note = everyMs === undefined ? (text: string) => run.note(text) : (text: string) => log(run, text);
    const repository = await openRepository(location, { environment, signal, note });
    const dependencies = {
      env: repositoryEnv,
      repository,
      source: clusterSource(client, flags),
    };
    const settings = { fullEveryMs, keepMs, takeOver: flags.takeOver, memory: new BackupMemory(), signal };
    return await (everyMs === undefined
      ? once(run, dependencies, settings)
      : schedule(run, dependencies, settings, everyMs));
  } finally {
    process.off('SIGTERM', onTerminate);
  }
}

async function once(run: CommandRun, dependencies: BackupDependencies, settings: Settings): Promise<number> {
  const notes: string[] = [];
  const note = (text: string): void => {
    notes.push(text);
    run.note(text);
  };
  const onBackup = (made: StoredBackup): void => {
    for (const warning of warningsOf(made)) note(warning);
    run.soFar = () => ({ ...resultOf(dependencies, made), notes });
    const lines = made.manifest.buckets.map(({ name, records }) => `${name}: ${recordsText(records)}\n`);
    if (run.flags.json !== true) run.print({}, `${lines.join('')}${summaryOf(made)}\n`);
  };
  const options = { ...settings, note, onBackup, onProgress: bucketProgress(run.progress) };
  const made = await backUpAndPrune(dependencies, options).catch((error) => {
    if (error !== settings.signal.reason) throw error;
    throw new CommandError('interrupted, so no backup was added. The next run starts over');
  });
  if (run.flags.json === true) run.print({ ...resultOf(dependencies, made), notes }, '');
  return made.listed.isComplete ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

async function schedule(
  run: CommandRun<BackupFlags>,
  dependencies: BackupDependencies,
  settings: Settings,
  everyMs: number,
): Promise<number> {
  const note = (text: string): void => log(run, text);
  const scheduler = new Scheduler(dependencies, {
    ...settings,
    everyMs,
    note,
    onProgress: bucketProgress(run.progress),
    onBackup(made) {
      const notes = warningsOf(made);
      run.print(
        { ...resultOf(dependencies, made), notes },
        `${new Date().toISOString()} ${summaryOf(made)}\n`,
      );
      if (run.flags.json !== true) for (const text of notes) note(text);
    },
  });
  const { metricsPort } = run.flags;
  const server = metricsPort && (await serveMetrics(metricsPort, scheduler.status, everyMs));
  try {
    const metrics = server && `, with metrics on port ${(server.address() as AddressInfo).port}`;
    note(
      `backing up to ${dependencies.repository.location} every ${formatDurationMs(everyMs)}${metrics ?? ''}`,
    );
    notifyStarted(note);
    await scheduler.run();
  } finally {
    server?.close().closeAllConnections();
  }
  note('stopped');
  return CLIENT_EXIT.ok;
}

/** A scheduler has no final result to carry its notes, so it prints them even with `--json`. */
function log({ progress, terminal }: CommandRun, text: string): void {
  progress.clear();
  terminal.err(`${new Date().toISOString()} ${text}\n`);
}

function resultOf({ repository }: BackupDependencies, { listed, manifest }: StoredBackup): object {
  const { cluster, begun, finished, parent, uploadedBytes, missing = [] } = manifest;
  const buckets = [
    ...manifest.buckets.map(({ name, records }) => ({ name, records, done: true })),
    ...missing.map(({ name }) => ({ name, records: 0, done: false })),
  ];
  const backup = {
    manifest: listed.name,
    full: parent === null,
    proven: listed.isProven,
    complete: listed.isComplete,
    uploadedBytes,
  };
  return { cluster, repository: repository.location, begun, finished, ...backup, buckets };
}

function summaryOf({ listed, manifest }: StoredBackup): string {
  const records = manifest.buckets.reduce((sum, bucket) => sum + bucket.records, 0);
  const type = `${listed.isComplete ? '' : 'incomplete '}${manifest.parent === null ? 'full' : 'incremental'}`;
  const took = formatDurationMs(listed.finishedMs - listed.begunMs);
  return `${type} backup of ${recordsText(records)} finished at ${manifest.finished}: uploaded ${roundBytesText(manifest.uploadedBytes)} in ${took}`;
}

function warningsOf({ listed, manifest }: StoredBackup): string[] {
  const warnings: string[] = [];
  for (const { name, reason } of manifest.missing ?? [])
    warnings.push(`bucket ${name} could not be saved: ${reason}`);
  if (manifest.incomplete !== undefined)
    warnings.push(`the backup may be incomplete, because ${manifest.incomplete}`);
  if (!listed.isComplete)
    warnings.push(
      'an incomplete backup does not count as a success, and restoring it requires --allow-incomplete',
    );
  if (manifest.access === null)
    warnings.push(
      'the backup omits roles, identities and quotas, which require the administer permission on all buckets',
    );
  return warnings;
}

function parseListenAddress(text: string): { readonly host: string; readonly port: number } {
  const [, host = '127.0.0.1', port] = /^(?:([\w.-]+|\[[\da-f:]+\]):)?(\d{1,5})$/i.exec(text) ?? [];
  if (Number(port) <= 65_535) return { host: host.replace(/[[\]]/g, ''), port: Number(port) };
  throw new InvalidArgumentError('It must be a port such as 7900, or an address such as 0.0.0.0:7900.');
}
