import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { partial } from '../../../test/support/fakes/partial.ts';
import { partitionId } from '../../core/identity.ts';
import type { NamedKey } from '../named-key.ts';
import { LockQueues, type LockQueuesDependencies } from './lock-queues.ts';
import { WaitingStreams, type WaitingStreamsDependencies } from './waiting-streams.ts';

const key = partial<NamedKey>({ bucket: partial({ name: 'locks' }), recordKey: Buffer.from('locks\0job') });

test('a full leader rejects further waiters, until the silent ones are forgotten', () => {
  const env = new FakeEnv();
  const keyOperations = { execute: () => new Promise<never>(() => {}) };
  const queues = new LockQueues(partial<LockQueuesDependencies>({ env, keyOperations, ledKey: () => key }));
  const rejected = (waiting: string[]) =>
    queues.update('n1', { key: key.recordKey, waiting, left: [], gone: [] }).rejected;
  expect(rejected(Array.from({ length: 30_000 }, (_, at) => String(at)))).toEqual(['29999']);
  expect(rejected(['0', 'new'])).toEqual(['new']);
  env.advance(14_000);
  expect(rejected(['new'])).toEqual([]);
});

test('a full node rejects further streams, until one ends', async () => {
  const send = async () => ({ leads: true, next: '', rejected: [] });
  const dependencies = { env: new FakeEnv(), likelyLeader: () => 'n1', send, reportIncident: String };
  const guard = { streamGuard: { add: () => {}, delete: () => {} }, partitionOf: () => partitionId(0) };
  const streams = new WaitingStreams(partial<WaitingStreamsDependencies>({ ...dependencies, ...guard }), 1);
  const wait = (id: string) =>
    streams.wait(key, id, { send: () => undefined, onCancel: () => {}, stop: () => {} });
  const first = wait('a');
  expect(() => wait('b')).toThrow(
    expect.objectContaining({ failure: expect.objectContaining({ kind: 'overloaded' }) }),
  );
  streams.wake(key.recordKey, 'a');
  await first;
  expect(() => wait('b')).not.toThrow();
});
