import { expect, test } from 'vitest';
import { type CpuProfile, historyOf, type NodeRecord } from './node-record.ts';

const source = new URL('../../src/', import.meta.url).href;
/** A call chain in which each function calls the next. */
const functions = [
  ['(root)', ''],
  ['onData', `${source}http2/connection.ts`],
  ['compare', `${source}repair/compare.ts`],
  ['(idle)', ''],
] as const;
const [, onData, compare, idle] = [1, 2, 3, 4];

/** Builds a trace with one sample per millisecond, starting at 0. */
function record(samples: readonly (number | undefined)[], others: Partial<NodeRecord> = {}): NodeRecord {
  const profile: CpuProfile = {
    nodes: functions.map(([functionName, url], index) => ({
      id: index + 1,
      callFrame: { functionName, url, lineNumber: 9 },
      children: index === 0 ? [2, 4] : index === 1 ? [3] : [],
    })),
    startTime: 0,
    endTime: samples.length * 1000,
    samples: samples as number[],
    timeDeltas: samples.map((_, index) => (index === 0 ? 0 : 1000)),
  };
  const turn = { fromMs: 0, untilMs: samples.length, idleMs: 0, noCoreMs: 0, cpuMs: samples.length };
  return {
    turns: [turn],
    collections: [],
    commits: [],
    calls: [],
    failures: {},
    profile,
    profileEpochMs: 0,
    ...others,
  };
}

const names = (from: NodeRecord): readonly string[] =>
  historyOf('n1', from, []).stalls.map(({ name }) => name);

test('blames the function that ran for most of an event-loop iteration', () => {
  expect(names(record([onData, compare, compare, compare]))).toEqual([
    'event loop blocked by compare src/repair/compare.ts:10',
  ]);
});

test('blames the number of frames if a dispatcher has many short callees', () => {
  expect(names(record([onData, onData, onData, compare]))).toEqual([
    'queued behind other frames, in one event-loop iteration',
  ]);
});

test('blames garbage collection regardless of what it interrupted', () => {
  expect(
    names(record([compare, compare, compare, compare], { collections: [{ fromMs: 1, untilMs: 4 }] })),
  ).toEqual(['garbage collection']);
});

test('splits an iteration that was idle in the middle into two stalls that share its CPU time', () => {
  const turn = { fromMs: 0, untilMs: 10, idleMs: 4, noCoreMs: 0, cpuMs: 3 };
  const samples = [compare, compare, compare, idle, idle, idle, idle, onData, onData, onData];
  const { stalls } = historyOf('n1', record(samples, { turns: [turn] }), []);
  expect(stalls.map(({ fromMs, untilMs, cpuMs }) => [fromMs, untilMs, cpuMs])).toEqual([
    [0, 3, 1.5],
    [6, 10, 2],
  ]);
});

test('distinguishes writes that overlapped with table writes', () => {
  const commits = [
    { fromMs: 0, untilMs: 10 },
    { fromMs: 20, untilMs: 30 },
  ];
  const history = historyOf('n1', record([], { commits }), [{ fromMs: 4, untilMs: 21 }]);
  expect(history.commits.map(({ name }) => name)).toEqual([
    'a write, while the engine wrote tables',
    'a write and its fsync',
  ]);
});
