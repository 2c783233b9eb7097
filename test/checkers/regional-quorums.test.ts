import { expect, test } from 'vitest';
import { acknowledgedNotLost } from './acknowledged-not-lost.ts';
import { errorReports } from './error-reports.ts';
import { HandMadeHistory, inRegions, through } from './hand-made-history.ts';
import type { HistoryLevel } from './history.ts';
import { quorumReadsNeverGoBack } from './quorum-reads-never-go-back.ts';

/** Adds a read that finds nothing, and returns true if that is a violation. */
function mustBeSeen(history: HandMadeHistory, region: string, level: HistoryLevel): boolean {
  history.read(100, 110, '', [], { region, level });
  return quorumReadsNeverGoBack(history.history(), history.run()).length > 0;
}

test.each([
  ['eu', 'quorum', 4, 'us', 'quorum', true],
  ['eu', 'local-quorum', 2, 'eu', 'local-quorum', true],
  ['eu', 'local-quorum', 2, 'us', 'each-quorum', true],
  ['eu', 'quorum', 4, 'us', 'each-quorum', true],
  ['eu', 'each-quorum', 4, 'us', 'local-quorum', true],
  ['eu', 'each-quorum', 4, 'us', 'quorum', true],
  ['ap', 'local-quorum', 4, 'us', 'quorum', true],
  ['eu', 'all', 6, 'us', 'local-one', true],
  ['eu', 'local-quorum', 2, 'us', 'local-quorum', false],
  ['eu', 'local-quorum', 2, 'eu', 'quorum', false],
  ['eu', 'local-quorum', 2, 'ap', 'local-quorum', false],
  ['eu', 'local-quorum', 2, 'eu', 'local-one', false],
  ['eu', 'quorum', 4, 'eu', 'local-quorum', false],
] as const)(
  'a write through %s at %s with %d copies, read through %s at %s: %s',
  (from, level, acked, region, readLevel, isSeen) => {
    expect(
      mustBeSeen(inRegions().put('v1', 0, 5, 'a1', through(from, level, acked)), region, readLevel),
    ).toBe(isSeen);
  },
);

test('local reads never go back within their region only', () => {
  const afterRead = (): HandMadeHistory =>
    inRegions().read(0, 5, 'a1', [{ dot: 'a1', value: 'v1' }], { region: 'eu', level: 'local-quorum' });
  expect(mustBeSeen(afterRead(), 'eu', 'local-quorum')).toBe(true);
  expect(mustBeSeen(afterRead(), 'us', 'local-quorum')).toBe(false);
});

test('a lost disk weakens a local quorum only in its own region', () => {
  const written = (): HandMadeHistory => inRegions().put('v1', 0, 5, 'a1', through('eu', 'local-quorum', 2));
  expect(mustBeSeen(written().loss('u1', 50, 'everything'), 'eu', 'local-quorum')).toBe(true);
  expect(mustBeSeen(written().loss('e1', 50, 'records'), 'eu', 'local-quorum')).toBe(true);
  expect(mustBeSeen(written().loss('e1', 50, 'everything'), 'eu', 'local-quorum')).toBe(false);
});

function withoutUs(level: HistoryLevel, region: string, acked: number): HandMadeHistory {
  const history = inRegions().put('v1', 0, 5, 'a1', through(region, level, acked));
  for (const node of ['u1', 'u2', 'u3']) history.loss(node, 50, 'everything');
  return history;
}

test('an emptied region must show an EACH_QUORUM write as soon as it serves reads', () => {
  expect(mustBeSeen(withoutUs('each-quorum', 'eu', 4), 'us', 'local-quorum')).toBe(true);
  expect(mustBeSeen(withoutUs('local-quorum', 'us', 2), 'us', 'local-quorum')).toBe(false);
});

test.each([
  ['each-quorum', 'us', 4, true],
  ['quorum', 'us', 4, true],
  ['local-quorum', 'eu', 2, true],
  ['local-quorum', 'us', 2, false],
] as const)('whether a write at %s through %s survives the loss of us', (level, region, acked, survives) => {
  const history = withoutUs(level, region, acked).rest('', []);
  expect(acknowledgedNotLost(history.history(), history.run()).length > 0).toBe(survives);
});

test('while a region is added, levels overlap only if they do in both placements', () => {
  const [eu, us] = [
    ['e1', 'e2', 'e3'],
    ['u1', 'u2', 'u3'],
  ];
  const placements = [
    { replicas: { eu }, fromMs: 0, untilMs: 60 },
    { replicas: { eu, us }, fromMs: 40, untilMs: Number.POSITIVE_INFINITY },
  ];
  const written = (region: string): HandMadeHistory =>
    new HandMadeHistory({ currentReplicas: [...eu, ...us], placements }).put(
      'v1',
      45,
      50,
      'a1',
      through(region, 'local-quorum', 4),
    );
  expect(mustBeSeen(written('us'), 'us', 'local-quorum')).toBe(true);
  expect(mustBeSeen(written('eu'), 'us', 'local-quorum')).toBe(false);
});

test.each([
  ['eu', 'local-quorum', 2],
  ['ap', 'local-quorum', 4],
  ['eu', 'each-quorum', 4],
] as const)('a write through %s at %s must report %d acknowledgments', (region, level, needed) => {
  const problems = (acked: number): number => {
    const history = inRegions().put('v1', 0, 5, 'a1', through(region, level, acked));
    return errorReports(history.history(), history.run()).length;
  };
  expect([problems(needed), problems(needed - 1)]).toEqual([0, 1]);
});
