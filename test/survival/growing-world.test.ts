import { expect, test } from 'vitest';
import type { Figure } from './campaign.ts';
import type { ChangeSeen } from './growing-cluster.ts';
import { assessmentFigures, changeFigures, worstFigures } from './growing-world.ts';
import type { ResponseLog } from './response-log.ts';

/** One read and one write each 10 ms for ten seconds, which take so long from the fifth second on. */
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

test('a change that keeps all promises, and what each broken one is called', () => {
  const sizes = { records: 1_000, seconds: 3 };
  expect(broken(changeFigures(seen, responses(3), sizes))).toEqual([]);
  expect(broken(changeFigures(seen, responses(5), sizes))).toEqual([
    'n4 joins: p99 of reads meanwhile',
    'n4 joins: p99 of writes meanwhile',
  ]);
  // A fifth more than 750.
  expect(broken(changeFigures({ ...seen, moved: 901 }, responses(2), sizes))).toEqual([
    'n4 joins: records moved',
  ]);
  const slow = { ...seen, endedMs: 65_001, bothMs: 5_001 };
  expect(broken(changeFigures(slow, responses(2), sizes))).toEqual([
    'n4 joins: time',
    'n4 joins: time in which old and new owners decide',
  ]);
});

test('of many changes the worst of each figure is judged', () => {
  const changes = [seen, { ...seen, bothMs: 6_000 }, { ...seen, moved: 901 }, seen];
  expect(broken(worstFigures('of all changes', changes, responses(2), 1_000))).toEqual([
    'most of all changes: records moved, of the share',
    'most of all changes: time in which old and new owners decide',
  ]);
});

test('each kind of broken promise has a row, and so has a run in which nothing was judged', () => {
  const counts = { acknowledged: 500, unknown: 0, notApplied: 0, readsDone: 500, readsFailed: 0 };
  const none = { lost: [], untrue: [], other: [] };
  expect(broken(assessmentFigures(none, { counts }, 0))).toEqual([]);
  const other = ['quorum-reads-never-go-back: default/k: read 7 knew', 'replicas-converge: default/k: n1'];
  const all = { lost: ['acknowledged-not-lost: default/k'], untrue: ['error-reports: default/k'], other };
  expect(broken(assessmentFigures(all, { counts: { ...counts, readsDone: 0 } }, 1))).toEqual([
    'judged reads that were answered',
    'acknowledged writes lost',
    'keys of the first filling that cannot be read',
    'errors that said something wrong',
    'reads at QUORUM that went back',
    'other promises broken',
  ]);
});
