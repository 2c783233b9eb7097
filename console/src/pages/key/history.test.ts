import fc from 'fast-check';
import { expect, test } from 'vitest';
import { compacted, covers, type Dot, dotId } from './clocks.ts';
import { type HistoryNode, historyOf } from './history.ts';
import { boxHeight, boxWidth, layoutOf } from './history-layout.ts';
import type { SeenWrite } from './inspection.ts';

const dot = (replica: number, counter: number | bigint, epoch = 1): Dot => ({
  replica: BigInt(replica),
  epoch,
  counter: BigInt(counter),
});
const write = (own: Dot, ...clock: Dot[]): SeenWrite => ({ dot: own, clock, preview: '', writtenAt: 0 });
const idsOf = (...writes: SeenWrite[]): Set<string> => new Set(writes.map((each) => dotId(each.dot)));
const linesOf = (history: readonly HistoryNode[]): string[] =>
  history.map(({ id, write: seen, ranges, status, successors }) =>
    [seen ? id : `${ranges[0]?.first}..${id}`, status, ...successors].join(' '),
  );

test('two siblings from one replica are branches, although their counters are consecutive', () => {
  const siblings = [write(dot(1, 2), dot(1, 1)), write(dot(1, 3), dot(1, 1))];
  expect(linesOf(historyOf(siblings, idsOf(...siblings), [dot(1, 3)]))).toEqual([
    '1..1:1:1 superseded 1:1:2 1:1:3',
    '1:1:2 current',
    '1:1:3 current',
  ]);
});

test('a merge joins the remembered siblings, without a shortcut from their ancestor', () => {
  const merge = write(dot(2, 1), dot(1, 7));
  const writes = [write(dot(1, 6), dot(1, 5)), write(dot(1, 7), dot(1, 5)), merge];
  expect(linesOf(historyOf(writes, idsOf(merge), [dot(1, 7), dot(2, 1)]))).toEqual([
    '1..1:1:5 superseded 1:1:6 1:1:7',
    '1:1:6 superseded 2:1:1',
    '1:1:7 superseded 2:1:1',
    '2:1:1 current',
  ]);
});

test('a write that no version covers has no edge, and is superseded only if a replica has seen it', () => {
  const [lost, unreachable, winner] = [write(dot(1, 1)), write(dot(3, 1)), write(dot(2, 1))];
  expect(linesOf(historyOf([lost, unreachable, winner], idsOf(winner), [dot(1, 2), dot(2, 1)]))).toEqual([
    '2..1:1:2 superseded',
    '1:1:1 superseded',
    '3:1:1 unavailable',
    '2:1:1 current',
  ]);
});

test('a compacted entry covers earlier epochs, and many unseen epochs share a node', () => {
  expect([3, 4, 5].map((epoch) => covers([dot(1, compacted, 4)], dot(1, 9, epoch)))).toEqual([
    true,
    true,
    false,
  ]);
  const last = write(dot(2, 1), ...[1, 2, 3, 4, 5].map((epoch) => dot(1, 2, epoch)));
  expect(historyOf([last], idsOf(last), []).map(({ ranges }) => ranges.length)).toEqual([5, 1]);
});

test('in a random history, paths match the clocks exactly and boxes never overlap', () => {
  const step = fc.record({
    replica: fc.integer({ min: 1, max: 3 }),
    readAfter: fc.nat(),
    isSeen: fc.boolean(),
  });
  fc.assert(
    fc.property(fc.array(step, { minLength: 1, maxLength: 14 }), (steps) => {
      const all: SeenWrite[] = [];
      for (const { replica, readAfter } of steps) {
        const counter = all.filter((earlier) => earlier.dot.replica === BigInt(replica)).length + 1;
        all.push(
          write(dot(replica, counter), ...all.slice(0, readAfter % (all.length + 1)).map((read) => read.dot)),
        );
      }
      const current = all.filter((each) => !all.some(({ clock }) => covers(clock, each.dot)));
      const seen = all.filter((each, index) => steps[index]?.isSeen || current.includes(each));
      const history = historyOf(
        seen,
        idsOf(...current),
        all.map((each) => each.dot),
      );
      const reachable = (id: string): string[] =>
        history.find((node) => node.id === id)?.successors.flatMap((next) => [next, ...reachable(next)]) ??
        [];
      for (const { dot: own } of all) {
        const holders = history.filter(({ ranges }) =>
          ranges.some(({ first, last }) => covers([last], own) && own.counter >= first),
        );
        expect(holders).toHaveLength(1);
        expect(new Set(reachable(holders[0]?.id ?? ''))).toEqual(
          idsOf(...seen.filter(({ clock }) => covers(clock, own))),
        );
      }
      const { boxes } = layoutOf(history);
      for (const a of boxes) {
        expect(
          boxes.filter((b) => Math.abs(a.x - b.x) < boxWidth && Math.abs(a.y - b.y) < boxHeight),
        ).toEqual([a]);
      }
    }),
  );
});
