/** Salvages a RocksDB store by merging its tables and logs. Where a key's newest version is unreadable, it finds an older one. */

import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { compareBytes, equalBytes, mapKeyOf } from '../../core/bytes.ts';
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
import type { LiveTable } from '../engines/rocksdb/manifest.ts';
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
import { type Doubt, type FoundEntry, leniently } from './salvage-source.ts';

type Report = (problem: string) => void;

/** An unreadable part of a table that the merge has reached. It may have had newer versions of the keys up to and including `last`. */
interface Gap {
  last: Uint8Array;
  readonly sequenceMax: number;
}

const logKeys = logKeysOf(logFormat);

/** See `SalvageSource`. */
export function* rocksDbSource(folder: string, onUnreadable: Report): Iterable<FoundEntry | undefined> {
  let doubt: Doubt | undefined;
  const onLost: Report = (problem) => {
    doubt = 'any-key';
    onUnreadable(problem);
  };
  const names = new Set(readdirSync(folder));
  const synced = readSyncRecord(folder, leniently);
  const manifest = readManifest(folder, names, leniently);
  if (manifest.kind === 'corrupt')
    onLost(`${manifest.problem}, so all tables and logs in the folder are merged`);
  const oldest = manifest.kind === 'usable' ? manifest.logNumber : 0;
  const logged = readLogs(folder, names, { oldest, synced }, leniently).flatMap((log) => {
    // Without the manifest, a missing log may merely be obsolete.
    if (log.problem !== undefined && (names.has(log.name) || manifest.kind === 'usable')) onLost(log.problem);
    else if (log.state !== 'whole')
      onUnreadable(`the log ${log.name} is incomplete at offset ${log.end}, as after a crash`);
    return log.readable.flatMap((batch) => [...entriesIn(batch)]);
  });
  const tables: { readonly name: string; readonly first: Uint8Array; readonly listed?: LiveTable }[] = [];
  if (manifest.kind === 'usable')
    for (const listed of manifest.tables)
      tables.push({ name: tableNameOf(listed), first: listed.smallest.key, listed });
  else
    for (const name of [...names].filter((each) => each.endsWith('.sst'))) {
      // The merge reports the problems.
      const [first] = tableEntries(join(folder, name), { ...leniently, onCorrupt: () => undefined });
      tables.push({ name, first: first?.key ?? new Uint8Array(0) });
      yield undefined;
    }
  const logRun = sortedRun(logged);
  const runs = (report: Report, gaps: Set<Gap>): SortedRun[] => [
    logRun,
    ...tables.map(({ name, first, listed }) => ({
      first,
      entries: entriesWithGaps(join(folder, name), listed, gaps, (problem) =>
        report(`in the table ${name}, ${problem}`),
      ),
    })),
  ];
  const identity = new Map<string, TableEntry>();
  for (const entry of newestVersions(runs(() => undefined, new Set()))) {
    if (entry.key[0] !== 0) break;
    identity.set(mapKeyOf(entry.key), entry);
  }
  const front = frontLogEntries(
    folder,
    { identity, logged, synced: synced.front },
    { onLost, onTorn: onUnreadable },
  );
  const gaps = new Set<Gap>();
  for (const { key, value, sequence } of newestVersions([...runs(onUnreadable, gaps), sortedRun(front)])) {
    let own = doubt;
    for (const gap of gaps)
      if (compareBytes(key, gap.last) > 0) gaps.delete(gap);
      else if (sequence <= gap.sequenceMax) own ??= 'range';
    const place = value && placeIn(key, value);
    if (value === undefined || Object.values(logKeys).some((each) => equalBytes(each, key))) yield undefined;
    else yield [key, place === undefined ? value : readValue(join(folder, 'values'), place, leniently), own];
  }
}

/** The merge reads one entry ahead in each table, so it learns where a gap ends before it yields a key that the gap spans. */
function* entriesWithGaps(
  path: string,
  listed: LiveTable | undefined,
  gaps: Set<Gap>,
  onCorrupt: Report,
): Iterable<TableEntry> {
  let open: Gap | undefined;
  const onGap = (): void => {
    open ??= listed && { last: listed.largest.key, sequenceMax: listed.sequenceMax };
    if (open !== undefined) gaps.add(open);
  };
  for (const entry of tableEntries(path, { ...leniently, onCorrupt, onGap })) {
    if (open !== undefined) open.last = entry.key;
    open = undefined;
    yield entry;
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
  { onLost, onTorn }: Readonly<Record<'onLost' | 'onTorn', Report>>,
): TableEntry[] {
  const file = readPart(join(folder, frontLogName), leniently);
  const database = { get: (key: Uint8Array) => identity.get(mapKeyOf(key))?.value };
  const { kind } = planReplay(database, file, logFormat, synced);
  if (kind === 'corrupt')
    onLost(`${frontLogName} is missing or partly unreadable, or doesn't match the other files`);
  if (kind === 'torn') onTorn(`the last batch in ${frontLogName} is incomplete, as after a crash`);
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
