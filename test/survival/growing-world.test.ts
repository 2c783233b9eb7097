import { expect, test } from 'vitest';
import type { Figure } from '../campaign/campaign.ts';
import { findingFigures } from '../chaos/chaos-load.ts';
import type { ChangeSeen } from './growing-cluster.ts';
import { changeFigures, worstFigures } from './growing-world.ts';
import type { ResponseLog } from './response-log.ts';

/** Builds ten seconds of one read and one write every 10 ms. From the fifth second on, they take `laterMs`. */
function responses(laterMs: number): ResponseLog {
  const endedMs = Array.from({ length: 2_000 }, (_, index) => Math.floor(index / 2) * 10);
  return {
    endedMs: Float64Array.from(endedMs),
    tookMs: Float32Array.from(endedMs, (atMs) => (atMs < 5_000 ? 2 : laterMs)),
    isWrite: Uint8Array.from(endedMs, (_, index) => index % 2),
    failures: [],
  };
}

const seen: ChangeSeen = {
  name: 'n4 joins',
  touchedMs: 4_900,
  appliedMs: 5_000,
  endedMs: 9_000,
  bothMs: 800,
  share: 0.75,
  moved: 800,
};

const broken = (figures: readonly Figure[]): readonly string[] =>
  figures.filter(({ kept }) => !kept).map(({ what }) => what);

test('accepts a change within all limits, and names each limit that is exceeded', () => {
  const sizes = { records: 1_000, seconds: 3 };
  expect(broken(changeFigures(seen, responses(3), sizes))).toEqual([]);
  expect(broken(changeFigures(seen, responses(5), sizes))).toEqual([
    'n4 joins: read p99 during the change',
    'n4 joins: write p99 during the change',
  ]);
  // The limit is 20% more than 750.
  expect(broken(changeFigures({ ...seen, moved: 901 }, responses(2), sizes))).toEqual([
    'n4 joins: records moved',
  ]);
  const slow = { ...seen, endedMs: 65_001, bothMs: 5_001 };
  expect(broken(changeFigures(slow, responses(2), sizes))).toEqual([
    'n4 joins: time',
    'n4 joins: time in the joint phase',
  ]);
});

test('checks the worst value of each measurement across several changes', () => {
  const changes = [seen, { ...seen, bothMs: 6_000 }, { ...seen, moved: 901 }, seen];
  expect(broken(worstFigures('across all changes', changes, responses(2), 1_000))).toEqual([
    "maximum across all changes: records moved, relative to the node's share",
    'maximum across all changes: time in the joint phase',
  ]);
});

test('reports each kind of violation, and fails a run that checked nothing', () => {
  const counts = { acknowledged: 500, unknown: 0, notApplied: 0, readsDone: 500, readsFailed: 0 };
  const none = { lost: [], untrue: [], other: [] };
  expect(broken(findingFigures(none, counts))).toEqual([]);
  const other = ['quorum-reads-never-go-back: default/k: read 7 knew', 'replicas-converge: default/k: n1'];
  const all = { lost: ['acknowledged-not-lost: default/k'], untrue: ['error-reports: default/k'], other };
  expect(broken(findingFigures(all, { ...counts, readsDone: 0 }))).toEqual([
    'checked reads that succeeded',
    'acknowledged writes lost',
    'errors with an incorrect outcome',
    'other violations',
  ]);
});
