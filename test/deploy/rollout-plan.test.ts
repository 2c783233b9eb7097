/** Unit tests for the controller's decisions. test/containers runs the whole controller. */

import { expect, test } from 'vitest';
import {
  type PeerView,
  type PodState,
  plan,
  planFounding,
  type Step,
} from '../../deploy/helm/controller/plan.ts';

function pod(name: string, state: Partial<PodState> = {}): PodState {
  const phase = state.phase ?? 'ready';
  const hasStarted = phase === 'ready' || phase === 'unready';
  return {
    name,
    phase,
    hasStarted,
    isStable: phase === 'ready',
    isOutdated: true,
    hasRemovedData: false,
    ...state,
  };
}

const view = (peers: Readonly<Record<string, boolean>>): PeerView => new Map(Object.entries(peers));
const allUp = [view({ b: true, c: true }), view({ a: true, c: true })];
const current = { isOutdated: false };
const waiting = pod('d', { phase: 'unready', ...current });

test.each<[string, readonly PodState[], readonly PeerView[], Step]>([
  [
    'evicts the last outdated pod',
    [pod('a'), pod('b'), pod('c', current)],
    allUp,
    { kind: 'evict', pod: 'b' },
  ],
  [
    'waits for a member whose pod is being replaced',
    [pod('a', { phase: 'absent' }), pod('b'), pod('c')],
    allUp,
    { kind: 'wait', pods: ['a'] },
  ],
  [
    'waits for minReadySeconds',
    [pod('a'), pod('b'), pod('c', { ...current, isStable: false })],
    allUp,
    { kind: 'wait', pods: ['c'] },
  ],
  [
    'waits for a member that Kubernetes still reports as ready, but a node cannot reach',
    [pod('a'), pod('b'), pod('c', current)],
    [view({ b: true, c: true }), view({ a: true, c: false })],
    { kind: 'wait', pods: ['c'] },
  ],
  [
    'waits for a member that has no pod',
    [pod('a'), pod('b')],
    [view({ b: true, c: false })],
    { kind: 'wait', pods: ['c'] },
  ],
  [
    'restarts the only unready member first',
    [pod('a', { phase: 'unready' }), pod('b'), pod('c')],
    allUp,
    { kind: 'delete', pod: 'a' },
  ],
  [
    'leaves running members alone while several are unready',
    [pod('a', { phase: 'unready' }), pod('b', { phase: 'unready' }), pod('c')],
    allUp,
    { kind: 'wait', pods: ['a', 'b'] },
  ],
  [
    'replaces a stopped pod even while another member is down',
    [pod('a', { phase: 'unready' }), pod('b', { phase: 'stopped' }), pod('c')],
    allUp,
    { kind: 'delete', pod: 'b' },
  ],
  [
    'does not wait for a pod that is waiting to be added, which has used up the budget',
    [pod('a'), pod('b'), pod('c'), waiting],
    allUp,
    { kind: 'delete', pod: 'c' },
  ],
  [
    'treats every pod as a member if no node reports its view',
    [pod('a'), pod('b'), pod('c'), waiting],
    [],
    { kind: 'wait', pods: ['d'] },
  ],
  [
    'is not done until the last pod is ready',
    [pod('a', { ...current, phase: 'unready' }), pod('b', current), pod('c', current)],
    allUp,
    { kind: 'wait', pods: ['a'] },
  ],
  [
    'is done when all members are up to date and ready',
    [pod('a', current), pod('b', current), pod('c', current), waiting],
    allUp,
    { kind: 'done' },
  ],
])('the controller %s', (_, pods, views, step) => {
  expect(plan(pods, views).step).toEqual(step);
});

test('deletes a volume only if both the node and the cluster report that the node was removed', () => {
  const removed = (state: Partial<PodState>, views: readonly PeerView[]): readonly string[] =>
    plan([pod('a'), pod('d', { phase: 'stopped', hasRemovedData: true, ...state })], views).removed;
  expect(removed({}, allUp)).toEqual(['d']);
  expect(removed({ hasRemovedData: false }, allUp)).toEqual([]);
  expect(removed({ phase: 'unready' }, allUp)).toEqual([]);
  expect(removed({}, [...allUp, view({ d: false })])).toEqual([]);
  expect(removed({}, [])).toEqual([]);
});

test.each<[string, readonly PodState[], Step]>([
  ['no other pod restarts', [pod('a'), pod('b'), pod('c', current)], { kind: 'wait', pods: ['c'] }],
  [
    'the rollout is not done',
    ['a', 'b', 'c'].map((name) => pod(name, current)),
    { kind: 'wait', pods: ['c'] },
  ],
  ['its own pod may restart', [pod('a'), pod('b'), pod('c')], { kind: 'evict', pod: 'c' }],
  [
    'a pod that is not serving may restart',
    [pod('a', { phase: 'unready' }), pod('b'), pod('c')],
    { kind: 'delete', pod: 'a' },
  ],
])('while a store is rebuilding, %s', (_, pods, step) => {
  expect(plan(pods, allUp, { objecting: ['c'] })).toMatchObject({ step });
});

test('the budget makes room only for an initial pod that no node lists as a member', () => {
  const pods = [pod('a'), pod('b'), pod('c'), pod('d', { phase: 'stopped', ...current })];
  const initialPods = ['a', 'b', 'd'];
  expect(plan(pods, allUp, { initialPods })).toMatchObject({ retired: ['d'], step: { kind: 'evict' } });
  expect(plan(pods, [...allUp, view({ d: false })], { initialPods }).retired).toEqual([]);
  expect(plan(pods, [], { initialPods }).retired).toEqual([]);
  expect(plan(pods, allUp, { initialPods: ['a', 'b', 'c'] }).retired).toEqual([]);
});

test.each([
  ['founds the cluster of a new release', 'unready', {}, { kind: 'found' }],
  ['waits for a pod that may have data', 'stopped', {}, { kind: 'wait', pods: ['b'] }],
  ['adopts the cluster in the volumes', 'ready', {}, { kind: 'founded' }],
  ['founds nothing when pods return empty', 'unready', { wasFounded: true }, { kind: 'founded' }],
  ['founds nothing after an upgrade', 'unready', { isInstall: false }, { kind: 'ask' }],
] as const)('the controller %s', (_, phase, options, step) => {
  const pods = [pod('a', { phase: 'unready' }), pod('b', { phase }), pod('added', { phase: 'absent' })];
  expect(
    planFounding(pods, { wasFounded: false, isInstall: true, initialPods: ['a', 'b'], ...options }),
  ).toEqual(step);
});
