import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { MalformedError } from '../core/binary.ts';
import { nodeId, replicaId } from '../core/identity.ts';
import { ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import type { CallOutcome } from '../peer-link/call-outcome.ts';
import { replicaError } from '../peer-link/peer-calls.ts';
import type { PlacedRecords } from '../replica/placed-records.ts';
import { EngineError } from '../storage/engine.ts';
import { LocalReplica } from './local-replica.ts';
import { PeerReplica } from './peer-replica.ts';
import type { FindResponse, MergeResponse, ReplicaReadResponse } from './replica-client.ts';

const key = Uint8Array.of(1);
const repair = { origin: 'read-repair', sync: true } as const;

function localOf(records: Partial<PlacedRecords>, isSyncing = false) {
  const env = new FakeEnv();
  const unexpected: unknown[] = [];
  const all: Partial<PlacedRecords> = {
    read: () => ({ kind: 'absent' }),
    merge: () => Promise.resolve({ kind: 'merged', changed: true, synced: true }),
    findWrite: () => ({ kind: 'unseen', hasGap: false }),
    isHintOutdated: () => false,
    ...records,
  };
  const replica = new LocalReplica(nodeId('a'), {
    records: partial(all),
    disk: { isBacklogged: false },
    layout: { serving: 1 },
    storeState: { ofKey: () => (isSyncing ? 'empty' : 'complete') },
    timers: env.timers,
    onUnexpected: (error) => unexpected.push(error),
  });
  return { env, replica, unexpected };
}

async function mergedBy(records: Partial<PlacedRecords>) {
  const { env, replica, unexpected } = localOf(records);
  const responses: MergeResponse[] = [];
  replica.merge(key, key, repair, 100, (response) => responses.push(response), 1);
  await new Promise((resolve) => setImmediate(resolve));
  env.advance(200);
  await new Promise((resolve) => setImmediate(resolve));
  return { responses, unexpected, timers: env.timersPending };
}

test('a local merge reports its result once and never causes an unhandled rejection', async () => {
  const broken = new EngineError('io-error', 'broken');
  const bug = new Error('a bug');
  expect(await mergedBy({})).toEqual({
    responses: [{ kind: 'merged', changed: true, synced: true }],
    unexpected: [],
    timers: 0,
  });
  for (const [error, reason, unexpected] of [
    [broken, 'storage-failed', []],
    [new MalformedError('no record'), 'rejected', []],
    [bug, 'storage-failed', [bug]],
  ] as const) {
    const merged = await mergedBy({ merge: () => Promise.reject(error) });
    expect(merged).toEqual({ responses: [{ kind: 'failed', reason }], unexpected, timers: 0 });
  }
  expect((await mergedBy({ merge: () => Promise.resolve({ kind: 'corrupt' }) })).responses).toEqual([
    { kind: 'failed', reason: 'record-corrupt' },
  ]);
});

test.each([
  ['absent', 'syncing'],
  ['corrupt', 'record-corrupt'],
] as const)('a syncing store fails a local read of a record that is %s with %s', (kind, reason) => {
  const responses: ReplicaReadResponse[] = [];
  localOf({ read: () => ({ kind }) }, true).replica.read(key, false, 100, (each) => responses.push(each), 1);
  expect(responses).toEqual([{ kind: 'failed', reason }]);
});

test('a local merge that hangs on the disk times out like a peer call', async () => {
  const merged = await mergedBy({ merge: () => new Promise(() => undefined) });
  expect(merged).toEqual({ responses: [{ kind: 'failed', reason: 'timed-out' }], unexpected: [], timers: 0 });
});

test('fences local hints like hints from a peer, and fences nothing else', () => {
  const merged: unknown[] = [];
  const { replica, env } = localOf({
    isHintOutdated: (_key, _record, mark) => mark < 5,
    merge: () => {
      merged.push(true);
      return new Promise(() => undefined);
    },
  });
  const responses: MergeResponse[] = [];
  const merge = (options: Parameters<LocalReplica['merge']>[2]): void =>
    replica.merge(key, key, options, 100, (response) => responses.push(response), 1);
  merge({ origin: 'hint', sync: true });
  merge({ origin: 'hint', sync: true, receiverMark: 4 });
  expect(responses).toEqual([
    { kind: 'failed', reason: 'outdated' },
    { kind: 'failed', reason: 'outdated' },
  ]);
  expect(env.timersPending).toBe(0);
  expect(merged).toEqual([]);
  merge({ origin: 'hint', sync: true, receiverMark: 5 });
  merge({ origin: 'write', sync: true });
  expect(merged.length).toBe(2);
});

test('only a merge with the restore origin replaces a corrupt record', () => {
  const asked: boolean[] = [];
  const { replica } = localOf({
    merge: (_key, _record, { restoreCorrupt }) => {
      asked.push(restoreCorrupt);
      return new Promise(() => undefined);
    },
  });
  for (const origin of ['write', 'hint', 'read-repair', 'restore'] as const) {
    replica.merge(key, key, { origin, sync: true }, 1, () => undefined, 1);
  }
  expect(asked).toEqual([false, false, false, true]);
});

test('a corrupt local record does not report a write as unseen', () => {
  const { replica } = localOf({ findWrite: () => ({ kind: 'corrupt' }) });
  const responses: FindResponse[] = [];
  replica.find(key, key, 100, (response) => responses.push(response), 1);
  expect(responses).toEqual([{ kind: 'failed', reason: 'record-corrupt' }]);
});

test.each([
  ['is stored', { kind: 'found', dot: { replica: replicaId(5), epoch: 1, counter: 1 } }],
  ['fails', { kind: 'failed', reason: 'storage-failed' }],
  ['takes too long', { kind: 'failed', reason: 'timed-out' }],
] as const)('a lookup reports a write that is pending on the disk when it %s', async (how, expected) => {
  const dot = { replica: replicaId(5), epoch: 1, counter: 1 };
  const { promise: stored, resolve, reject } = Promise.withResolvers<void>();
  const { env, replica } = localOf({ findWrite: () => ({ kind: 'found', dot, stored }) });
  const responses: FindResponse[] = [];
  replica.find(key, key, 100, (response) => responses.push(response), 1);
  expect(responses).toEqual([]);
  if (how === 'takes too long') env.advance(100);
  else if (how === 'fails') reject(new EngineError('io-error', 'broken'));
  resolve();
  await new Promise((settled) => setImmediate(settled));
  expect(responses).toEqual([expected]);
});

/** Returns a peer replica's response when its link ends the call with `outcome`. */
function through(outcome: CallOutcome) {
  const replica = new PeerReplica(nodeId('b'), {
    call: (_body: unknown, _timeoutMs: number, callback: (outcome: CallOutcome) => void) => callback(outcome),
  });
  const responses: { read?: ReplicaReadResponse; digest?: ReplicaReadResponse; find?: FindResponse } = {};
  const noteRead = (response: ReplicaReadResponse): void => {
    responses.read = response;
  };
  const noteDigest = (response: ReplicaReadResponse): void => {
    responses.digest = response;
  };
  const noteFind = (response: FindResponse): void => {
    responses.find = response;
  };
  replica.read(key, false, 100, noteRead, 1);
  replica.read(key, true, 100, noteDigest, 1);
  replica.find(key, key, 100, noteFind, 1);
  return responses;
}

for (const [what, outcome, reason] of [
  ['was never sent', { kind: 'not-sent', reason: 'queue-full' }, 'not-sent'],
  ['was lost', { kind: 'lost', reason: 'reset' }, 'lost'],
  ['was too large to send', { kind: 'not-sent', reason: 'too-large' }, 'rejected'],
  ['timed out in the queue', { kind: 'timed-out', sent: false }, 'not-sent'],
  ['timed out', { kind: 'timed-out', sent: true }, 'timed-out'],
  [
    'was rejected by admission control',
    { kind: 'reply', reply: replicaError(ReplicaError_Kind.KIND_OVERLOADED, '') },
    'overloaded',
  ],
  [
    'arrived too late',
    { kind: 'reply', reply: replicaError(ReplicaError_Kind.KIND_EXPIRED, '') },
    'overloaded',
  ],
  [
    'used a different cluster map',
    { kind: 'reply', reply: replicaError(ReplicaError_Kind.KIND_WRONG_LAYOUT, '') },
    'wrong-layout',
  ],
  ['was invalid', { kind: 'reply', reply: replicaError(ReplicaError_Kind.KIND_INVALID, '') }, 'rejected'],
  [
    'hit a disk failure',
    { kind: 'reply', reply: replicaError(ReplicaError_Kind.KIND_STORAGE_FAILED, '') },
    'storage-failed',
  ],
  [
    'hit a corrupt record',
    { kind: 'reply', reply: replicaError(ReplicaError_Kind.KIND_RECORD_DAMAGED, '') },
    'record-corrupt',
  ],
  [
    'failed with an unknown error kind',
    { kind: 'reply', reply: replicaError(99 as ReplicaError_Kind, '') },
    'lost',
  ],
  [
    'got the wrong response type',
    { kind: 'reply', reply: { $case: 'merged', value: { changed: true, synced: true } } },
    'lost',
  ],
] as const) {
  test(`a call to a peer that ${what}`, () => {
    const failed = { kind: 'failed', reason };
    expect(through(outcome)).toEqual({ read: failed, digest: failed, find: failed });
  });
}

test('a truncated digest is not treated as an absent record', () => {
  const nothing = new Uint8Array(0);
  const stored = (found: boolean, digest: Uint8Array): CallOutcome => ({
    kind: 'reply',
    reply: { $case: 'stored', value: { found, record: nothing, digest } },
  });
  expect(through(stored(true, nothing)).digest).toEqual({ kind: 'failed', reason: 'lost' });
  expect(through(stored(false, nothing)).digest).toEqual({ kind: 'digest', digest: '' });
  expect(through(stored(true, new Uint8Array(8))).digest).toEqual({ kind: 'digest', digest: '\0'.repeat(8) });
});

test('returns the dot of a write that a peer has', () => {
  const dot = { replica: replicaId(3), epoch: 1, counter: 2 };
  const found = { kind: 'reply', reply: { $case: 'found', value: { found: true, dot } } } as const;
  expect(through(found).find).toEqual({ kind: 'found', dot });
});
