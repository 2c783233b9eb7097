import { expect, test } from 'vitest';
import type { ClusterMap } from '../core/cluster-map/cluster-map.ts';
import type { RecordPlace } from '../replica/record-cache.ts';
import { RecordEvents } from './record-events.ts';

const recordKey = Uint8Array.of(1);
const place = { recordKey } as RecordPlace;
const short = Uint8Array.of(2);
const long = Uint8Array.of(3);

/** Returns the names of the parts that `act` notifies, in order. */
function notifiedBy(act: (events: RecordEvents) => void): string {
  const names: string[] = [];
  const note = (name: string) => (): void => void names.push(name);
  const tracker = (name: string) => ({ changed: note(name), layoutChanged: note(name) });
  const events = new RecordEvents(
    {
      tombstones: tracker('tombstones'),
      exchanges: tracker('exchanges'),
      lostRecords: { replaced: note('lostRecords') },
      trees: { ...tracker('trees'), foundCorrupt: note('rebuild'), isWalked: () => false },
      lateWrites: tracker('lateWrites'),
      storedBytes: tracker('storedBytes'),
      reclaimer: tracker('reclaimer'),
      expirySweep: tracker('sweep'),
      expiredValues: tracker('expired'),
      agedHistories: { reread: () => {} },
      recordCache: { evict: note('recordCache') },
      closing: { resetHistory: note('closing'), shouldClose: (_, record) => record === long },
    },
    note('compactClock'),
  );
  events.watcher = note('watcher');
  act(events);
  return names.join(' ');
}

test.for([
  [
    'a new record',
    undefined,
    short,
    'tombstones trees lateWrites storedBytes reclaimer sweep expired watcher',
  ],
  ['a new version', short, long, 'tombstones trees lateWrites storedBytes reclaimer sweep expired watcher'],
  ['an unchanged record', short, short, 'tombstones trees lateWrites storedBytes reclaimer sweep expired'],
  [
    'a collected tombstone',
    short,
    undefined,
    'tombstones trees lateWrites storedBytes reclaimer sweep expired watcher',
  ],
  [
    'a repaired record',
    'corrupt',
    short,
    'tombstones lostRecords trees lateWrites storedBytes reclaimer sweep expired watcher',
  ],
] as const)('reports %s', ([, before, after, expected]) => {
  expect(notifiedBy((events) => events.changed(place, before, after, true))).toBe(expected);
});

test('evicts a corrupt record, rebuilds its tree and resets the compaction history', () => {
  expect(notifiedBy((events) => events.foundCorrupt(recordKey))).toBe('recordCache rebuild closing');
});

test('reports a new cluster map, and resets the compaction history only if placement has changed', () => {
  const mapOf = (id: string, ...buckets: readonly string[]): ClusterMap =>
    ({ present: { members: [{ id }], buckets: buckets.map((name) => ({ name })) } }) as unknown as ClusterMap;
  expect(notifiedBy((events) => events.layoutChanged(mapOf('b'), mapOf('a')))).toBe(
    'exchanges trees lateWrites closing storedBytes',
  );
  expect(notifiedBy((events) => events.layoutChanged(mapOf('a', 'carts'), mapOf('a')))).toBe(
    'exchanges trees lateWrites storedBytes',
  );
});

test('compacts only the long clocks that a rebuild finds', () => {
  expect(notifiedBy((events) => events.reread(recordKey, short))).toBe('');
  expect(notifiedBy((events) => events.reread(recordKey, long))).toBe('compactClock');
});
