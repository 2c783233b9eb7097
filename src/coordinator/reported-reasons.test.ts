import { expect, test, vi } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { FakeReplica } from '../../test/support/fakes/fake-replica.ts';
import { nodeId } from '../core/identity.ts';
import type { Span } from '../observe/tracing/span.ts';
import { inspectKey } from './inspection.ts';
import { tracedClients } from './traced-clients.ts';

const recordKey = Uint8Array.of(1);

test('an inspection reports a rejection under its released name', async () => {
  const replica = new FakeReplica(nodeId('a'), new FakeEnv());
  replica.reading = 'rejected';
  const [view] = await inspectKey([replica], { recordKey, mapVersion: 1 }, 100);
  expect(view?.response).toEqual({ kind: 'unreachable', why: 'refused' });
});

test.each([
  ['rejected', 'REFUSED'],
  ['record-corrupt', 'RECORD_DAMAGED'],
  ['disk-full', 'DISK_FULL'],
] as const)('a span reports the failure %s as %s', async (reason, errorType) => {
  const replica = new FakeReplica(nodeId('a'), new FakeEnv());
  replica.reading = reason;
  const end = vi.fn();
  const parent = { child: () => ({ end }) } as unknown as Span;
  const client = tracedClients(() => replica, parent)(replica.node);
  await new Promise((done) => client.read(recordKey, false, 100, done, 1));
  expect(end).toHaveBeenCalledWith(errorType);
});
