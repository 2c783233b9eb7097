/** Finds out what the files of a closed RocksDB database contain, without changing any. The startup check and the salvage share this. */

import { statSync } from 'node:fs';
import { join } from 'node:path';
import { frontLogFormat } from '../../../core/format-numbers.ts';
import { crc32 } from '../../../env/crc32.ts';
import { type ReadOptions, readPart } from '../../data-directory/read-only-file.ts';
import { number64 } from '../../number64.ts';
import { put } from '../../stores/identity-format.ts';
import type { LogFormat } from './front-log.ts';
import { type LogFile, readableEntries, readLog } from './leveldb-log.ts';
import { type LiveTable, liveFilesIn } from './manifest.ts';
import { isLogName, provenLengths, type SyncRecord } from './sync-record.ts';

export type Manifest =
  | { readonly kind: 'corrupt'; readonly problem: string }
  | {
      readonly kind: 'usable';
      readonly name: string;
      readonly file: LogFile;
      readonly tables: readonly LiveTable[];
      /** The number of the oldest log that is still needed. */
      readonly logNumber: number;
    };

export interface StoredLog extends LogFile {
  readonly name: string;
  /** Every intact entry, including those after an unreadable one. */
  readonly readable: readonly Uint8Array[];
  /** Describes damage that no crash can explain. */
  readonly problem: string | undefined;
}

export const frontLogName = 'front-log';
/** These values are part of the storage format. */
export const logFormat: LogFormat = {
  slots: 256,
  entryPagesMax: 16,
  fence: put(crc32, 'format', number64(frontLogFormat)),
};

export function tableNameOf({ number }: LiveTable): string {
  return `${String(number).padStart(6, '0')}.sst`;
}

/** Returns the name of the manifest, or `undefined` if CURRENT doesn't point to one. `names` lists the folder's files. */
export function currentManifest(
  folder: string,
  names: ReadonlySet<string>,
  options?: ReadOptions,
): string | undefined {
  const current = /^(MANIFEST-\d+)\n$/.exec(`${readPart(join(folder, 'CURRENT'), options)}`)?.[1];
  return current !== undefined && names.has(current) ? current : undefined;
}

/** A manifest is usable only if the files that it names exist. RocksDB deletes those of a lost edit's predecessor, so this detects such a loss. */
export function readManifest(folder: string, names: ReadonlySet<string>, options?: ReadOptions): Manifest {
  const corrupt = (problem: string): Manifest => ({ kind: 'corrupt', problem });
  const name = currentManifest(folder, names, options);
  if (name === undefined) return corrupt('CURRENT is missing or does not point to an existing manifest');
  const file = readLog(readPart(join(folder, name), options));
  const live = file.state === 'corrupt' ? undefined : liveFilesIn(file.entries);
  if (live === undefined || !live.isComplete) return corrupt(`${name} has unreadable entries`);
  // After a flush, the manifest has the exact number of the oldest log. Until then, it has only a lower bound, and the log is the one
  // that RocksDB created just before the manifest.
  const { logNumber } = live;
  const isOldest = (log: string): boolean =>
    numberOf(log) >= logNumber && numberOf(log) <= Math.max(logNumber, numberOf(name));
  if (![...names].filter(isLogName).some(isOldest))
    return corrupt(`the log that ${name} refers to is missing`);
  const tables = [...live.tables.values()];
  for (const table of tables) {
    const size = statSync(join(folder, tableNameOf(table)), { throwIfNoEntry: false })?.size;
    const problem = size === undefined ? 'is missing' : `is ${size} bytes long instead of ${table.bytes}`;
    if (size !== table.bytes) return corrupt(`the table ${tableNameOf(table)} ${problem}`);
  }
  return { kind: 'usable', name, file, tables, logNumber };
}

/** Reads the logs from the number `oldest` on, in order. The result includes those that were synced but are missing. */
export function readLogs(
  folder: string,
  names: ReadonlySet<string>,
  { oldest, synced }: { readonly oldest: number; readonly synced: SyncRecord },
  options?: ReadOptions,
): readonly StoredLog[] {
  const logs = [...new Set([...names, ...Object.keys(synced.logs)])]
    .filter((name) => isLogName(name) && numberOf(name) >= oldest)
    .sort((a, b) => numberOf(a) - numberOf(b))
    .map((name) => {
      const bytes = readPart(join(folder, name), options);
      const log = readLog(bytes);
      return { ...log, name, readable: log.state === 'whole' ? log.entries : readableEntries(bytes) };
    });
  const lengths = provenLengths(
    synced,
    logs.flatMap(({ readable }) => readable),
  );
  return logs.map((log) => {
    const isCorrupt = log.state === 'corrupt' || log.end < (lengths[log.name] ?? 0);
    const what = names.has(log.name) ? `is unreadable or ends early at offset ${log.end}` : 'is missing';
    return { ...log, problem: isCorrupt ? `the log ${log.name} ${what}` : undefined };
  });
}

export function numberOf(name: string): number {
  return Number(/\d+/.exec(name)?.[0]);
}
