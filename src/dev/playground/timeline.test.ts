import { expect, test } from 'vitest';
import { EVENTS_MAX, Timeline } from './timeline.ts';

const textsOf = (timeline: Timeline): string[] => timeline.events.map(({ text }) => text);

test('merges the reports of several nodes, but not a second report by the same node', () => {
  const timeline = new Timeline(() => 0);
  for (const reporter of ['n10', 'n3', 'n1']) timeline.peerChanged(reporter, 'n2', 'suspect');
  for (const node of ['n3', 'n1']) timeline.peerChanged('n2', node, 'suspect');
  timeline.peerChanged('n1', 'n2', 'up');
  timeline.peerChanged('n1', 'n2', 'suspect');
  expect(textsOf(timeline)).toEqual([
    'n1, n3 and n10 suspected n2; n2 suspected n1 and n3',
    'n1 marked n2 as up',
    'n1 suspected n2',
  ]);
});

test('adds up counts until you act or the reports pause', () => {
  let nowMs = 0;
  const timeline = new Timeline(() => nowMs);
  timeline.counted('hints', 'n1', 2, 'n2');
  timeline.counted('handoff', 'n1', 0, 'n2');
  nowMs += 9_000;
  timeline.counted('hints', 'n3', 3, 'n2');
  nowMs += 11_000;
  timeline.counted('hints', 'n3', 1, 'n2');
  timeline.action('heal', 'You healed the network');
  timeline.counted('hints', 'n3', 4, 'n2');
  expect(textsOf(timeline)).toEqual([
    'n1 and n3 stored 5 hints for n2',
    'n3 stored 1 hint for n2',
    'You healed the network',
    'n3 stored 4 hints for n2',
  ]);
});

test('keeps only the latest events', () => {
  const timeline = new Timeline(() => 0);
  timeline.counted('read-repair', 'n1', 1);
  for (let index = 0; index < EVENTS_MAX; index++) timeline.add('membership', String(index));
  timeline.counted('read-repair', 'n1', 2);
  expect(timeline.events).toHaveLength(EVENTS_MAX);
  expect(textsOf(timeline).at(-1)).toBe('n1 updated 2 stale replicas with read repair');
});
