import { expect, test } from 'vitest';
import { partitionId } from '../core/identity.ts';
import { AskOwner, AskOwner_Step, OwnerAnswer_Kind, ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import type { CallOutcome } from '../peer-link/peer-calls.ts';
import type { AskedResponse } from './owner-client.ts';
import { ownerCalls, PeerOwner } from './peer-owner.ts';

const key = { recordKey: Uint8Array.of(1), replication: 3, partition: partitionId(1) };

function errorReply(kind: ReplicaError_Kind): CallOutcome {
  return { kind: 'reply', reply: { $case: 'error', value: { kind, message: '', layoutVersion: 0 } } };
}

test.each<[string, CallOutcome, AskedResponse]>([
  ['is overloaded', errorReply(ReplicaError_Kind.KIND_OVERLOADED), { kind: 'busy' }],
  ['has a full queue', { kind: 'not-sent', reason: 'queue-full' }, { kind: 'busy' }],
  ['is away', { kind: 'not-sent', reason: 'not-connected' }, { kind: 'unanswered', isSent: false }],
  ['has another map', errorReply(ReplicaError_Kind.KIND_WRONG_LAYOUT), { kind: 'wrong-layout' }],
])('what a leader learns of an owner that %s', (_what, outcome, learned) => {
  const responses: AskedResponse[] = [];
  const owner = new PeerOwner({ call: (_body, _timeoutMs, callback) => callback(outcome) });
  const query = { kind: 'show', round: 1, isStampEnough: true } as const;
  owner.ask({ key, store: 2, query }, 100, (response) => responses.push(response), 1);
  expect(responses).toEqual([learned]);
});

test.each([{ partition: 8 }, { replication: 2 ** 31 }])('no promise is made for %o', (place) => {
  const never = (): never => expect.unreachable();
  const records = { promise: never, response: never };
  const { askOwner } = ownerCalls({ records, store: 2, placeOf: never, partitions: 8 });
  const asked = { step: AskOwner_Step.STEP_PROMISE, store: 2, round: 5, leaderStore: 1, ...place };
  const context = { node: 'n1', deadlineMs: 100, placedBy: 1 };
  expect(() => askOwner(AskOwner.fromJSON(asked), context)).toThrow(/a promise needs/);
});

test('a store that abstains promises nothing', () => {
  const never = (): never => expect.unreachable();
  const records = { promise: never, response: never };
  const { askOwner } = ownerCalls({ records, store: 2, abstains: () => true, placeOf: never, partitions: 8 });
  const asked = { step: AskOwner_Step.STEP_PROMISE, store: 2, round: 5, leaderStore: 1, leaderProcess: 1 };
  expect(askOwner(AskOwner.fromJSON(asked), { node: 'n1', deadlineMs: 100, placedBy: 1 })).toMatchObject({
    value: { kind: OwnerAnswer_Kind.KIND_OTHER_STORE },
  });
});

test('but it answers readers, who ask for no promise', () => {
  const outcome = { kind: 'done', stamp: 7, floor: 0, record: undefined } as const;
  const records = { promise: () => expect.unreachable(), response: () => ({ outcome, stored: undefined }) };
  const { askOwner } = ownerCalls({
    records,
    store: 2,
    abstains: () => true,
    placeOf: () => key,
    partitions: 8,
  });
  const kindUnder = (round: number) =>
    askOwner(AskOwner.fromJSON({ step: AskOwner_Step.STEP_SHOW, store: 2, round }), {
      node: 'n1',
      deadlineMs: 100,
      placedBy: 1,
    });
  expect(kindUnder(0)).toMatchObject({ value: { kind: OwnerAnswer_Kind.KIND_DONE, stamp: 7 } });
  expect(kindUnder(5)).toMatchObject({ value: { kind: OwnerAnswer_Kind.KIND_OTHER_STORE } });
});
