import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { recordKeyOf } from '../../../src/core/layout/record-key.ts';
import { hash64 } from '../../../src/env/xxhash.ts';
import type { PendingChange } from '../../../src/replica/record-cache.ts';
import { sealValue } from '../../../src/storage/value-envelope.ts';
import { CacheObserver, type CachingNode, eventsPerTurn } from './cache-observer.ts';

const recordKey = recordKeyOf('b', Buffer.from('k'));
const engineKey = Buffer.concat([Uint8Array.of(1, 0, 0), recordKey]);

interface State {
  readonly written?: string;
  readonly corruption?: 'flipped' | 'lost';
  readonly isReported?: boolean;
  readonly isPending?: boolean;
  readonly record?: string;
  readonly digest?: string;
}

/** Returns the violations for a key whose state arises after its last write has been checked. */
function messagesOf(state: State, add?: (cache: CachingNode['recordCache']) => unknown): readonly string[] {
  const bytesOf = (text: string | undefined) => (text === undefined ? undefined : Buffer.from(text));
  const written = bytesOf(state.written);
  const sealed = written && sealValue(crc32, engineKey, written);
  const corrupt = state.corruption === 'flipped' ? sealed?.map((byte) => byte ^ 1) : undefined;
  let [step, report] = [(): void => {}, (_: Uint8Array): void => {}];
  let cached: State = {};
  const recordCache: CachingNode['recordCache'] = {
    change: () => (cached.isPending ? ({} as PendingChange) : undefined),
    peek: () => bytesOf(cached.record),
    peekDigest: () => (cached.digest === undefined ? undefined : hash64(Buffer.from(cached.digest))),
    set: () => {},
    fill: (read) => read({ addRecord: () => true, addDigest: () => true }),
  };
  const observer = new CacheObserver({
    nowMicros: 0,
    betweenEvents: (listener) => {
      step = listener;
    },
  });
  observer.watch({
    id: 'n1',
    disk: {
      onStored: (listener) => listener(engineKey, new Uint8Array()),
      onRecordRemoved: () => {},
      entryNow: () => (state.corruption === undefined ? sealed : corrupt),
      intactNow: () => sealed,
    },
    parts: {
      recordCache,
      store: {
        records: {
          onCorrupt: (listener) => {
            report = listener;
          },
        },
      },
    },
  });
  step();
  cached = state;
  if (state.isReported) report(recordKey);
  add?.(recordCache);
  for (let events = add ? 1 : 2 * eventsPerTurn; events > 0; events--) step();
  return observer.violations.map(({ message }) => message);
}

test.each<[string, State]>([
  ['matching entries', { written: 'new', record: 'new', digest: 'new' }],
  ['an empty cache', { written: 'new' }],
  ['old entries behind a pending change', { written: 'new', record: 'old', isPending: true }],
  [
    'the original of a corrupt record',
    { written: 'new', corruption: 'flipped', record: 'new', digest: 'new' },
  ],
  ['the original of a lost record', { written: 'new', corruption: 'lost', record: 'new' }],
  ['a late report about a repaired record', { written: 'new', isReported: true, record: 'new' }],
])('accepts %s', (_, state) => {
  expect(messagesOf(state)).toEqual([]);
});

test.each<[string, State]>([
  ['caches a record that differs', { written: 'new', record: 'old' }],
  ['caches a digest that differs', { written: 'new', record: 'new', digest: 'old' }],
  ['caches a digest, but its disk has no record', { digest: 'old' }],
  ['caches a record that differs', { written: 'new', corruption: 'flipped', record: 'old' }],
  ['still caches a digest', { written: 'new', corruption: 'flipped', isReported: true, digest: 'new' }],
])('reports once that a node %s', (problem, state) => {
  expect(messagesOf(state)).toEqual([expect.stringContaining(`n1 ${problem}`)]);
});

test('checks an entry right after a read or the cache warmer has added it', () => {
  const old = Buffer.from('old');
  expect(messagesOf({ written: 'new', record: 'old' }, (cache) => cache.set(recordKey, old))).toHaveLength(1);
  const warm = (cache: CachingNode['recordCache']) =>
    cache.fill(async (fill) => fill.addDigest(recordKey, old));
  expect(messagesOf({ written: 'new', digest: 'old' }, warm)).toHaveLength(1);
});
