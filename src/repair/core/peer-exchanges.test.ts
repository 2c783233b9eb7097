import { expect, test } from 'vitest';
import {
  type EndedExchange,
  exchangesKeptMax,
  type PeerExchanges,
} from '../../storage/core/stored-exchanges.ts';
import {
  collectableBefore,
  matureExchange,
  noExchanges,
  relyOn,
  settledExchange,
  stillHolds,
  stillValid,
  withEnded,
  withOwnMark,
} from './peer-exchanges.ts';
import { isOutdated, stricterFence } from './store-fence.ts';

const graceMs = 1_600;
const process = { replicaId: 7, generation: 1, openedAtMark: 50 };
const ended = (startedAtMs: number, over: Partial<EndedExchange> = {}): EndedExchange => ({
  startedAtMs,
  endedAtMs: startedAtMs + 10,
  process,
  peerMark: 100,
  ...over,
});

test('an exchange matures after the grace period, and settles an eighth of the period after it is relied on', () => {
  let kept: PeerExchanges = withEnded(noExchanges, ended(1_000), graceMs);
  expect(withOwnMark(kept, 500, 1_809, graceMs)).toBe(kept);
  kept = withOwnMark(kept, 500, 1_810, graceMs);
  expect(kept.maturing[0]).toMatchObject({ ownMark: 500, ownMarkAtMs: 1_810 });
  expect(withOwnMark(kept, 600, 2_000, graceMs)).toBe(kept);
  expect(matureExchange(kept, 2_609, graceMs)).toBeUndefined();
  const mature = matureExchange(kept, 2_610, graceMs);
  expect(collectableBefore(kept)).toBeUndefined();
  if (mature === undefined) throw new Error('expected a mature exchange');
  kept = relyOn(kept, mature, 2_620, graceMs);
  expect(kept.maturing).toEqual([]);
  expect(collectableBefore(kept)).toBe(1_000);
  expect(settledExchange(kept, 2_819, graceMs)).toBeUndefined();
  expect(settledExchange(kept, 2_820, graceMs)).toMatchObject({ startedAtMs: 1_000, ownMark: 500 });
});

test('a watermark that is recorded late delays maturity, so that hints from the delay stay valid', () => {
  const kept = withOwnMark(withEnded(noExchanges, ended(1_000), graceMs), 500, 9_000, graceMs);
  expect(matureExchange(kept, 9_799, graceMs)).toBeUndefined();
  expect(matureExchange(kept, 9_800, graceMs)).toBeDefined();
});

test('an exchange stays relied on while later ones mature', () => {
  let kept: PeerExchanges = noExchanges;
  for (const at of [1_000, 1_050, 1_100, 1_200]) kept = withEnded(kept, ended(at), graceMs);
  expect(kept.maturing.map((each) => each.startedAtMs)).toEqual([1_000, 1_100, 1_200]);
  kept = withOwnMark(kept, 500, 2_100, graceMs);
  const first = matureExchange(kept, 2_650, graceMs);
  expect(first).toBeUndefined();
  const mature = matureExchange(kept, 2_900, graceMs);
  expect(mature?.startedAtMs).toBe(1_200);
});

test('the lists are bounded', () => {
  let kept: PeerExchanges = noExchanges;
  for (let at = 0; at < 1_000_000; at += 1_000) kept = withEnded(kept, ended(at), graceMs);
  expect(kept.maturing.length).toBe(exchangesKeptMax);
});

const handshake = { formerReplicaId: 0, formerMark: 0 };

test.each([
  ['the same process again', { ...process, ...handshake }, true],
  [
    'a later process with the same store',
    { ...process, ...handshake, generation: 2, openedAtMark: 100 },
    true,
  ],
  ['a rolled-back store', { ...process, ...handshake, generation: 2, openedAtMark: 99 }, false],
  ['a new empty store', { replicaId: 8, generation: 2, openedAtMark: 0, ...handshake }, false],
  [
    'a copy of a later state under a new id',
    { replicaId: 8, generation: 2, openedAtMark: 100, formerReplicaId: 7, formerMark: 100 },
    true,
  ],
  [
    'a copy of an earlier state under a new id',
    { replicaId: 8, generation: 2, openedAtMark: 300, formerReplicaId: 7, formerMark: 99 },
    false,
  ],
])('checks whether an exchange still holds for %s', (_name, store, holds) => {
  expect(stillHolds(ended(1), store)).toBe(holds);
  const kept = withEnded(noExchanges, ended(1), graceMs);
  expect(stillValid(kept, store) === kept).toBe(holds);
  // The fence agrees, except that it accepts an empty store.
  const outdated = isOutdated(store, (id) => (id === 7 ? { process, mark: 100 } : undefined), undefined);
  const isEmpty = store.replicaId === 8 && store.formerReplicaId === 0;
  expect(outdated).toBe(!holds && !isEmpty);
});

test.each([
  ['an older disk whose ID was never relied on', 6, 99, 0, 0, true],
  ['a copy of an older disk', 9, 99, 6, 99, true],
  ['the relied-on data under a new ID', 8, 100, 0, 0, false],
  ['a new and empty store', 9, 0, 0, 0, false],
  ['a new store after a restart', 9, 150, 0, 0, false],
])(
  'applies the fence of a node to its other stores: %s',
  (_name, replicaId, openedAtMark, formerReplicaId, formerMark, outdated) => {
    const store = { replicaId, generation: 3, openedAtMark, formerReplicaId, formerMark };
    expect(isOutdated(store, () => undefined, { process, mark: 100 })).toBe(outdated);
  },
);

test('keeps the stricter of two fences', () => {
  const low = { process, mark: 1 };
  const high = { process, mark: 2 };
  expect([stricterFence(undefined, low), stricterFence(low, high), stricterFence(high, low)]).toEqual([
    low,
    high,
    high,
  ]);
});
