/** `kindred restore --list`. */

import type { RepositoryManifest } from '../../backup/repository/manifest.ts';
import { CorruptBackup } from '../../backup/repository/repository.ts';
import { grouped } from '../../core/failure.ts';
import { forEachConcurrently } from '../../env/async.ts';
import { finishedText, type SourceFlags, sourceRepository } from '../backup-source.ts';
import { CLIENT_EXIT } from '../exit-code.ts';
import { roundBytesText } from '../output/bytes-text.ts';
import { formatDurationMs } from '../output/duration-text.ts';
import { plainTable } from '../output/table.ts';
import { lineColumns, UsageError } from '../output/terminal.ts';
import type { CommandRun } from '../run-command.ts';

interface Contents {
  readonly full: boolean;
  readonly records: number;
  readonly uploadedBytes: number;
}

const downloadsMax = 8;

export async function listBackups(
  run: CommandRun<SourceFlags>,
  directory: string | undefined,
): Promise<number> {
  const { repo } = run.flags;
  if (repo === undefined || directory !== undefined)
    throw new UsageError('--list requires --repo instead of a directory');
  const repository = await sourceRepository(run, repo);
  const listed = (await repository.backups()).reverse();
  const contents = new Map<string, Contents>();
  const problems = new Map<string, UsageError>();
  await forEachConcurrently(listed, downloadsMax, async (backup) => {
    try {
      contents.set(backup.name, contentsOf(await repository.readManifest(backup)));
    } catch (error) {
      if (!(error instanceof UsageError)) throw error;
      problems.set(backup.name, error);
    }
  });
  // A wrong key affects every backup, so report it once.
  const keyProblem = [...problems.values()].find((error) => !(error instanceof CorruptBackup));
  if (contents.size === 0 && keyProblem !== undefined) throw keyProblem;
  const backups = listed.map((backup) => ({
    begun: new Date(backup.begunMs).toISOString(),
    finished: finishedText(backup),
    proven: backup.isProven,
    manifest: backup.name,
    ...contents.get(backup.name),
    problem: problems.get(backup.name)?.message,
  }));
  const rows = backups.map(({ begun, finished, proven, full, records = 0, uploadedBytes = 0, problem }) => [
    finished,
    formatDurationMs(Date.parse(finished) - Date.parse(begun)),
    ...(problem === undefined
      ? [full === true ? 'full' : 'incremental', grouped(records), roundBytesText(uploadedBytes)]
      : ['', '', '']),
    problem === undefined ? (proven ? 'ok' : 'unproven') : 'unreadable',
  ]);
  const head = ['finished', 'took', 'type', 'records', 'uploaded', 'state'];
  run.print(
    { backups },
    rows.length === 0
      ? `${repo} has no backups, or is not a repository\n`
      : plainTable(head, rows, lineColumns(run.terminal)),
  );
  for (const { message } of problems.values()) run.note(message);
  return problems.size === 0 ? CLIENT_EXIT.ok : CLIENT_EXIT.failed;
}

function contentsOf({ parent, buckets, uploadedBytes }: RepositoryManifest): Contents {
  return {
    full: parent === null,
    records: buckets.reduce((sum, { records }) => sum + records, 0),
    uploadedBytes,
  };
}
