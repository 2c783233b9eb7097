import { expect, test, vi } from 'vitest';
import { ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import type { CallOutcome } from './call-outcome.ts';
import { replicaError } from './peer-calls.ts';
import type { PeerLink } from './peer-link.ts';
import { isUnsupported, request, typedOutcome } from './peer-request.ts';

const toldMap: CallOutcome = { kind: 'reply', reply: { $case: 'toldMap', value: { map: 'theirs' } } };

test('a request passes its call, timeout and map version to the link, and resolves to the reply', async () => {
  const call = vi.fn<PeerLink['call']>((_body, _timeoutMs, callback) => callback(toldMap));
  const outcome = await request({ call }, 'tellMap', { map: 'ours' }, { timeoutMs: 250, mapVersion: 7 });
  expect(outcome).toEqual({ kind: 'reply', value: { map: 'theirs' } });
  expect(call.mock.calls).toEqual([
    [{ $case: 'tellMap', value: { map: 'ours' } }, 250, expect.any(Function), 7],
  ]);
});

test('a request without a link is not sent', async () => {
  const outcome = await request(undefined, 'tellMap', { map: '' }, { timeoutMs: 250 });
  expect(outcome).toEqual({ kind: 'not-sent', reason: 'not-connected' });
});

test('an error from the peer keeps its details', () => {
  const reply = replicaError(ReplicaError_Kind.KIND_WRONG_LAYOUT, 'old map', 9);
  expect(typedOutcome('tellMap', { kind: 'reply', reply })).toEqual({ kind: 'error', error: reply.value });
});

test('a reply of the wrong type leaves the outcome unknown', () => {
  expect(typedOutcome('readRange', toldMap)).toEqual({ kind: 'lost', reason: 'malformed' });
});

test.each<CallOutcome>([
  { kind: 'not-sent', reason: 'queue-full' },
  { kind: 'lost', reason: 'reset' },
  { kind: 'timed-out', sent: true },
])('the failure $kind is passed through', (failure) => {
  expect(typedOutcome('tellMap', failure)).toEqual(failure);
});

test.each([
  ['this node does not support this kind of call', true],
  ['the key is not in a linearizable bucket', false],
])('the error "%s" means that a call is unsupported: %s', (message, expected) => {
  const error = { kind: ReplicaError_Kind.KIND_INVALID, message, layoutVersion: 0 };
  expect(isUnsupported({ kind: 'error', error })).toBe(expected);
});
