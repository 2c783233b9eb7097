import { expect, test } from 'vitest';
import { type NodeId, nodeId } from '../identity.ts';
import { WriteCore, type WriteCoreOptions } from './write-core.ts';

const replicas = ['A', 'B', 'C'].map(nodeId);

/** A write that so many of the three homes must answer. */
function coreOf({
  required,
  ...options
}: { readonly required: number } & Partial<WriteCoreOptions>): WriteCore {
  return new WriteCore({
    homes: replicas,
    groups: [{ nodes: replicas, responses: required }],
    syncedOnly: false,
    ...options,
  });
}

/** `A` acknowledges and has synced, `a` acknowledges only, `-A` fails, `end` expires; the result after each. */
const cases: readonly (readonly [string, { required: number; syncedOnly?: boolean }, string])[] = [
  ['one is enough', { required: 1 }, 'A done'],
  ['two of three', { required: 2 }, 'A wait, B done, C done'],
  ['a replica counts once', { required: 2 }, 'A wait, A wait, a wait, B done'],
  ['nobody but a home counts', { required: 2 }, 'A wait, X wait, -Y wait, -Z wait, B done'],
  ['unmet as soon as the silent are too few', { required: 2 }, 'A wait, -B wait, -C unmet'],
  ['a replica fails once', { required: 2 }, 'A wait, -B wait, -B wait, -B wait, C done'],
  ['the first word of a replica counts', { required: 2 }, '-A wait, A wait, B wait, -B wait, C done'],
  ['all', { required: 3 }, 'A wait, B wait, C done'],
  ['all, and one fails', { required: 3 }, 'A wait, -B unmet'],
  ['only what is on disk counts', { required: 2, syncedOnly: true }, 'A wait, b wait, C done'],
  ['and too little of it is unmet', { required: 2, syncedOnly: true }, 'A wait, b wait, c unmet'],
  ['without the condition both count', { required: 2 }, 'A wait, b done'],
  ['the time is up', { required: 2 }, 'A wait, end unmet'],
  ['the time is up after the level was met', { required: 1 }, 'A done, end done'],
];

for (const [name, { required, syncedOnly = false }, scenario] of cases) {
  test(name, () => {
    const core = coreOf({ required, syncedOnly });
    for (const line of scenario.split(', ')) {
      const [event = '', expected] = line.split(' ');
      if (event === 'end') core.expire();
      else if (event.startsWith('-')) core.failed(nodeId(event.slice(1)), 'lost');
      else core.acknowledged(nodeId(event.toUpperCase()), event === event.toUpperCase());
      expect([event, core.step().kind]).toEqual([event, expected]);
    }
  });
}

test('says who failed and why, and how much is on disk', () => {
  const core = coreOf({ required: 3 });
  core.acknowledged(nodeId('A'), true);
  core.failed(nodeId('B'), 'storage-failed');
  expect(core.settled).toBe(false);
  core.expire();
  expect(core.settled).toBe(true);
  expect(core.failures).toEqual([
    { node: 'B', reason: 'storage-failed' },
    { node: 'C', reason: 'timed-out' },
  ]);
  expect([core.acked, core.synced]).toEqual([1, 1]);
  expect(core.shortfall).toEqual({ required: 3, answered: 1 });
});

const [A, B, C, D, E] = ['A', 'B', 'C', 'D', 'E'].map(nodeId) as [NodeId, NodeId, NodeId, NodeId, NodeId];

test('nobody stands in while the homes can make up the level, and as many as are lacking when they cannot', () => {
  const core = coreOf({ required: 2, fallbacks: [D, E] });
  core.acknowledged(A, true);
  core.failed(B, 'not-sent', true);
  expect([core.fallbackNodes(), core.step().kind]).toEqual([[], 'wait']);
  core.failed(C, 'lost', true);
  expect([core.fallbackNodes(), core.step().kind]).toEqual([[{ fallback: D, target: B }], 'wait']);
  expect(core.fallbackNodes()).toEqual([]);
  core.stoodIn(D);
  core.stoodIn(D);
  expect([core.step().kind, core.acked, core.hinted]).toEqual(['done', 1, 1]);
});

test('a home that is believed to be down is not waited for, and its answer counts all the same', () => {
  const core = coreOf({ required: 2, fallbacks: [D, E], down: [B, C] });
  core.acknowledged(A, true);
  expect(core.fallbackNodes()).toEqual([{ fallback: D, target: B }]);
  core.acknowledged(C, true);
  expect([core.step().kind, core.acked, core.hinted]).toEqual(['done', 2, 0]);
  core.stoodIn(D);
  expect([core.step().kind, core.hinted]).toEqual(['done', 1]);
});

test('the next node is asked when one cannot stand in, and the level is unmet when there is none left', () => {
  const core = coreOf({ required: 2, fallbacks: [D, E] });
  core.acknowledged(A, true);
  core.failed(B, 'lost', true);
  core.failed(C, 'lost', true);
  expect(core.fallbackNodes()).toEqual([{ fallback: D, target: B }]);
  core.fallbackFailed(D, 'not-sent');
  core.fallbackFailed(D, 'not-sent');
  expect(core.fallbackNodes()).toEqual([{ fallback: E, target: B }]);
  expect(core.step().kind).toBe('wait');
  core.fallbackFailed(E, 'overloaded');
  expect(core.fallbackNodes()).toEqual([]);
  expect(core.step().kind).toBe('unmet');
  expect(core.failures.map(({ node }) => node)).toEqual([B, C, D, E]);
});

test('a home that turned the record down has nobody to stand in: a hint would be turned down too', () => {
  const core = coreOf({ required: 2, fallbacks: [D, E], down: [C] });
  core.acknowledged(A, true);
  core.failed(B, 'record-damaged');
  core.failed(C, 'refused');
  expect(core.fallbackNodes()).toEqual([]);
  expect(core.step().kind).toBe('unmet');
});

test('nobody is asked to stand in when the time is up', () => {
  const core = coreOf({ required: 2, fallbacks: [D, E] });
  core.acknowledged(A, true);
  core.expire();
  expect([core.fallbackNodes(), core.step().kind]).toEqual([[], 'unmet']);
});

test('a home that answers although another node keeps a hint for it counts once, in whatever order the two come', () => {
  const late = coreOf({ required: 3, fallbacks: [D], down: [C] });
  late.acknowledged(A, true);
  expect(late.fallbackNodes()).toEqual([{ fallback: D, target: C }]);
  late.stoodIn(D);
  expect([late.acked, late.hinted]).toEqual([1, 1]);
  late.acknowledged(C, true);
  expect([late.acked, late.hinted, late.step().kind]).toEqual([2, 0, 'wait']);
  const early = coreOf({ required: 3, fallbacks: [D], down: [C] });
  early.fallbackNodes();
  early.acknowledged(C, true);
  early.stoodIn(D);
  expect([early.acked, early.hinted]).toEqual([1, 0]);
});

test('a home that fails after another node has kept a hint for it gets no second one, which would count it twice', () => {
  const core = coreOf({ required: 3, fallbacks: [D, E], down: [B] });
  core.acknowledged(A, true);
  expect(core.fallbackNodes()).toEqual([{ fallback: D, target: B }]);
  core.stoodIn(D);
  core.failed(B, 'not-sent', true);
  core.failed(C, 'lost', true);
  expect(core.fallbackNodes()).toEqual([{ fallback: E, target: C }]);
  core.stoodIn(E);
  expect([core.acked, core.hinted, core.step().kind]).toEqual([1, 2, 'done']);
});

test('nobody is asked to keep a hint for a home that has answered since the first node was asked to', () => {
  const core = coreOf({ required: 3, fallbacks: [D, E], down: [B] });
  core.acknowledged(A, true);
  expect(core.fallbackNodes()).toEqual([{ fallback: D, target: B }]);
  core.acknowledged(B, true);
  core.fallbackFailed(D, 'overloaded');
  core.failed(C, 'lost', true);
  expect(core.fallbackNodes()).toEqual([{ fallback: E, target: C }]);
});
