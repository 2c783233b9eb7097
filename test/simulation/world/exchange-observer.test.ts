import { expect, test } from 'vitest';
import type { FrameStream } from '../../../src/env/network.ts';
import {
  ComparisonEnded,
  ExchangeRequest,
  ExchangeResponse,
  ReplicaError,
  type ReplicaReply,
} from '../../../src/gen/kindred/peer/v1/peer.ts';
import { EventOwner } from '../kernel/scheduler.ts';
import { DiskState } from './disk-state.ts';
import { ExchangeObserver } from './exchange-observer.ts';
import { SimulatedNetwork } from './simulated-network.ts';
import { calmNetwork, TestWorld } from './test-world.ts';

const ended: ReplicaReply['reply'] = { $case: 'comparisonEnded', value: ComparisonEnded.decode(Buffer.of()) };
const failed: ReplicaReply['reply'] = { $case: 'error', value: ReplicaError.decode(Buffer.of()) };

/** Connects n1 to an observed n2. The test controls the disk and the replies of n2. */
async function connected() {
  const world = new TestWorld();
  const network = new SimulatedNetwork(world, calmNetwork);
  const disk = new DiskState();
  const observer = new ExchangeObserver(() => 7);
  const address = { host: 'n2', port: 7500 };
  let accepted: FrameStream | undefined;
  let received = 0;
  const peer = observer.watch('n2', disk, network.endpoint('n2', new EventOwner('n2', 3)));
  await peer.listen(address, (_channel, stream) => {
    accepted = stream;
    stream.onFrame(() => received++);
  });
  const caller = network.endpoint('n1', new EventOwner('n1', 2)).dial(address, 'background');
  caller.onFrame(() => received++);
  const deliver = (from: FrameStream | undefined, frame: Uint8Array): Promise<void> => {
    const before = received;
    from?.send(frame);
    return world.until(() => received > before, 'a frame');
  };
  return {
    disk,
    write: () => disk.apply([{ kind: 'put', key: Uint8Array.of(1), value: Uint8Array.of(2) }], 0),
    request: (id: number) => {
      const call = { $case: 'endComparison', value: { replication: 3 } } as const;
      const calls = [{ id, timeoutMs: 1_000, call }];
      return deliver(caller, ExchangeRequest.encode({ layoutVersion: 1, calls, hello: undefined }).finish());
    },
    reply: (id: number, reply: ReplicaReply['reply']) =>
      deliver(accepted, ExchangeResponse.encode({ replies: [{ id, reply }], hello: undefined }).finish()),
    messages: () => observer.violations.map(({ message }) => message),
  };
}

test('reports a confirmation that is sent before earlier writes are synced', async () => {
  const { write, request, reply, messages } = await connected();
  write();
  write();
  await request(1);
  write();
  await reply(1, ended);
  expect(messages()).toEqual([
    'n2 confirmed the end of an anti-entropy exchange, but a power failure could undo 2 of the batches that it wrote before the request arrived',
  ]);
});

test('requires only the writes that preceded each request', async () => {
  const { disk, write, request, reply, messages } = await connected();
  await request(1);
  write();
  await request(2);
  await reply(1, ended);
  disk.sync();
  write();
  await request(3);
  await reply(2, ended);
  expect(messages()).toEqual([]);
  await reply(3, ended);
  expect(messages()).toHaveLength(1);
});

test('accepts an error reply from a peer that could not sync', async () => {
  const { write, request, reply, messages } = await connected();
  write();
  await request(1);
  await reply(1, failed);
  expect(messages()).toEqual([]);
});
