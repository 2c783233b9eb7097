/** Salvages a RocksDB store by merging its tables and logs. Where a key's newest version is unreadable, an older one takes its place. */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { equalBytes, mapKeyOf } from '../../core/bytes.ts';
import { readPart } from '../data-directory/read-only-file.ts';
import { lastAttachment, logKeysOf, planReplay, storedPosition } from '../engines/rocksdb/front-log.ts';
import {
  entriesIn,
  newestVersions,
  type SortedRun,
  sortedRun,
  type TableEntry,
} from '../engines/rocksdb/key-versions.ts';
import { type LogPosition, loggedEntries } from '../engines/rocksdb/log-pages.ts';
import { entriesOfFields } from '../engines/rocksdb/packed-fields.ts';
import {
  frontLogName,
  logFormat,
  readLogs,
  readManifest,
  tableNameOf,
} from '../engines/rocksdb/rocksdb-files.ts';
import { readSyncRecord } from '../engines/rocksdb/sync-record.ts';
import { tableEntries } from '../engines/rocksdb/table-file.ts';
import { readNumber64 } from '../number64.ts';
import { readValue } from '../value-files/value-files.ts';
import { placeIn } from '../value-files/value-place.ts';
import { type FoundEntry, leniently } from './salvage-source.ts';

type Report = (problem: string) => void;

const logKeys = logKeysOf(logFormat);

/** See `SalvageSource`. */
export function* rocksDbSource(folder: string, onUnreadable: Report): Iterable<FoundEntry | undefined> {
  const names = new Set(readdirSync(folder));
  const synced = readSyncRecord(folder, leniently);
  const manifest = readManifest(folder, names, leniently);
  if (manifest.kind === 'corrupt')
    onUnreadable(`${manifest.problem}, so all tables and logs in the folder are merged`);
  const [tables, oldest] =
    manifest.kind === 'usable'
      ? [manifest.tables.map(tableNameOf), manifest.logNumber]
      : [[...names].filter((name) => name.endsWith('.sst')), 0];
  const logged = readLogs(folder, names, { oldest, synced }, leniently).flatMap((log) => {
    // Without the manifest, a missing log may merely be obsolete.
    if (log.problem !== undefined && (names.has(log.name) || oldest > 0)) onUnreadable(log.problem);
    else if (log.state !== 'whole')
      onUnreadable(`the log ${log.name} is incomplete at offset ${log.end}, as after a crash`);
    return log.readable.flatMap((batch) => [...entriesIn(batch)]);
  });
  const firstKeys = new Map<string, Uint8Array>();
  const entriesOf = (name: string, onCorrupt: Report): Iterable<TableEntry> =>
    tableEntries(join(folder, name), { ...leniently, onCorrupt });
  for (const name of tables) {
    // The merge reports the problems.
    const [first] = entriesOf(name, () => undefined);
    firstKeys.set(name, first?.key ?? new Uint8Array(0));
    yield undefined;
  }
  const logRun = sortedRun(logged);
  const runs = (report: Report): SortedRun[] => [
    logRun,
    ...[...firstKeys].map(([name, first]) => ({
      first,
      entries: entriesOf(name, (problem) => report(`in the table ${name}, ${problem}`)),
    })),
  ];
  const identity = new Map<string, TableEntry>();
  for (const entry of newestVersions(runs(() => undefined))) {
    if (entry.key[0] !== 0) break;
    identity.set(mapKeyOf(entry.key), entry);
  }
  const front = frontLogEntries(folder, { identity, logged, synced: synced.front }, onUnreadable);
  for (const { key, value } of newestVersions([...runs(onUnreadable), sortedRun(front)])) {
    const place = value && placeIn(key, value);
    if (value === undefined || Object.values(logKeys).some((own) => equalBytes(own, key))) yield undefined;
    else yield [key, place === undefined ? value : readValue(join(folder, 'values'), place, leniently)];
  }
}

interface DatabaseState {
  readonly identity: ReadonlyMap<string, TableEntry>;
  readonly logged: readonly TableEntry[];
  readonly synced: LogPosition | undefined;
}

/** Returns the writes that only the front log has, even those after an unreadable page, and the value behind the fence. */
function frontLogEntries(
  folder: string,
  { identity, logged, synced }: DatabaseState,
  onUnreadable: Report,
): TableEntry[] {
  const file = readPart(join(folder, frontLogName), leniently);
  const database = { get: (key: Uint8Array) => identity.get(mapKeyOf(key))?.value };
  const { kind } = planReplay(database, file, logFormat, synced);
  if (kind === 'corrupt')
    onUnreadable(`${frontLogName} is missing or partly unreadable, or doesn't match the other files`);
  if (kind === 'torn') onUnreadable(`the last batch in ${frontLogName} is incomplete, as after a crash`);
  const position = storedPosition(database, logFormat);
  const sent = [
    identity.get(mapKeyOf(logKeys.sent)),
    ...logged.filter(({ key }) => equalBytes(key, logKeys.sent)),
  ];
  const firstPage = sent.reduce(
    (page, entry) => Math.max(page, (entry?.value && readNumber64(entry.value)) ?? 0),
    position?.page ?? 0,
  );
  // The commit that detached the log may be unreadable, and later commits must then still win.
  const afterPosition =
    0.5 +
    Math.max(...[logKeys.position, logKeys.sent].map((key) => identity.get(mapKeyOf(key))?.sequence ?? 0));
  const newest = new Map<string, TableEntry>();
  const { key: fenceKey } = logFormat.fence;
  if (position !== undefined)
    newest.set(mapKeyOf(fenceKey), { key: fenceKey, value: position.fencedValue, sequence: afterPosition });
  for (const { page, attachment, packed } of loggedEntries(file)) {
    const isUnknown =
      attachment >
      Math.min(lastAttachment(database, logFormat), position?.attachment ?? Number.POSITIVE_INFINITY);
    if (page < firstPage || (attachment !== position?.attachment && !isUnknown)) continue;
    const sequence = isUnknown ? Number.MAX_SAFE_INTEGER : afterPosition;
    for (const entry of entriesOfFields(packed)) newest.set(mapKeyOf(entry.key), { ...entry, sequence });
  }
  return [...newest.values()];
}
