/** Tests how servers and links reject malformed input and calls that exceed their limits. */

import { describe, expect, test } from 'vitest';
import {
  AskOwner,
  ExchangeRequest,
  ExchangeResponse,
  ReplicaError_Kind,
} from '../../../src/gen/kindred/peer/v1/peer.ts';
import type { CallOutcome } from '../../../src/peer-link/call-outcome.ts';
import type { LinkState } from '../../../src/peer-link/peer-link.ts';

import { errorKinds, helloOf, layoutAt, merge, type NetworkBed, Replica, read } from './network-bed.ts';

export function rejectedCalls({ harness, listen, serve, link }: NetworkBed): void {
  describe('malformed input', () => {
    test.each<[string, (hello: Uint8Array) => Uint8Array[]]>([
      ['noise', () => [new Uint8Array([255, 255, 255, 255, 1, 2, 3])]],
      ['noise after the handshake', (hello) => [hello, new Uint8Array([18, 200, 1, 5])]],
      [
        'a call before the handshake',
        () => [
          ExchangeRequest.encode({
            layoutVersion: 1,
            calls: [{ id: 1, timeoutMs: 1, call: read(1) }],
            hello: undefined,
          }).finish(),
        ],
      ],
      ['two handshakes', (hello) => [hello, hello]],
    ])('makes the server disconnect: %s', async (_what, frames) => {
      const faults: string[] = [];
      const { route, server } = await serve(new Replica(), {
        onMalformed: ({ message }) => faults.push(message),
      });
      const stream = harness.network.dial(route.address, 'data');
      let closed = false;
      stream.onFrame(() => {});
      stream.onClose(() => {
        closed = true;
      });
      const hello = ExchangeRequest.encode({ layoutVersion: 1, calls: [], hello: helloOf('n1') }).finish();
      for (const frame of frames(hello)) stream.send(frame);
      await harness.until(() => closed, 'the close');
      expect(faults.length).toBe(1);
      expect(server.counters.malformedFrames).toBe(1);
    });

    test('makes the link disconnect, report its calls as lost, and reconnect', async () => {
      let round = 0;
      const { route } = await listen((_channel, stream) => {
        round++;
        stream.onFrame((frame) => {
          if (ExchangeRequest.decode(frame).hello === undefined) stream.send(new Uint8Array([18, 200, 1, 5]));
          else
            stream.send(
              ExchangeResponse.encode({
                replies: [],
                hello: { accepted: true, refusal: '', self: helloOf('n2'), setBack: false, outdated: false },
              }).finish(),
            );
        });
      });
      const states: string[] = [];
      const peer = link(route.address);
      peer.onStateChange((state) => states.push(state.kind === 'connected' ? 'connected' : state.reason));
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      peer.call(merge(1), 5_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => round === 2 && peer.connected, 'the second connection');
      expect(outcomes).toEqual([{ kind: 'lost', reason: 'malformed' }]);
      expect(states).toEqual(['connected', 'malformed', 'connected']);
      expect(peer.counters.malformedFrames).toBe(1);
    });

    test('a link times out and retries if the peer never sends a handshake', async () => {
      const { route } = await listen((_channel, stream) => stream.onFrame(() => {}));
      const states: LinkState[] = [];
      const peer = link(route.address, {}, { helloTimeoutMs: 30 });
      peer.onStateChange((state) => states.push(state));
      await harness.until(() => states.length === 2, 'two attempts');
      expect(states[0]).toMatchObject({ kind: 'disconnected', reason: 'silent' });
    });

    test('a server disconnects a caller that never sends a handshake', async () => {
      const { route } = await serve(new Replica(), {}, { helloTimeoutMs: 30 });
      const stream = harness.network.dial(route.address, 'data');
      let closed = false;
      stream.onFrame(() => {});
      stream.onClose(() => {
        closed = true;
      });
      await harness.until(() => closed, 'the close');
    });
  });

  describe('server limits', () => {
    test('rejects each call from a different layout, and returns the map version of the receiver', async () => {
      const replica = new Replica();
      const { route } = await serve(replica, { layout: layoutAt(8) });
      let version = 7;
      const peer = link(route.address, { mapVersion: () => version });
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      peer.call(merge(1), 5_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => outcomes.length === 1, 'the rejection');
      expect(outcomes[0]).toEqual({
        kind: 'reply',
        reply: {
          $case: 'error',
          value: {
            kind: ReplicaError_Kind.KIND_WRONG_LAYOUT,
            message: 'the call uses map version 7, but this node has version 8',
            layoutVersion: 8,
          },
        },
      });
      expect(replica.asked).toEqual([]);
      version = 8;
      peer.call(merge(1), 5_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => outcomes.length === 2, 'the reply');
      expect(errorKinds(outcomes)).toEqual([ReplicaError_Kind.KIND_WRONG_LAYOUT, 'reply']);
    });

    test('a call routed by a newer map waits until the receiver has that map', async () => {
      const replica = new Replica();
      const reached = Promise.withResolvers<void>();
      const layout = { serving: 7, newest: 7, reached: () => reached.promise };
      const heard: string[] = [];
      const { route } = await serve(replica, { layout, onNewerMap: (node) => heard.push(node) });
      const peer = link(route.address, { mapVersion: () => 8 });
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      peer.call(merge(1), 5_000, (outcome) => outcomes.push(outcome));
      peer.call(merge(1), 5_000, (outcome) => outcomes.push(outcome), 7);
      await harness.until(
        () => heard.length === 1 && outcomes.length === 1,
        'the map notification and the earlier call',
      );
      expect(heard).toEqual(['n1']);
      expect(replica.asked.length).toBe(1);
      Object.assign(layout, { serving: 8, newest: 8 });
      reached.resolve();
      await harness.until(() => outcomes.length === 2, 'the reply');
      expect(replica.contexts.map(({ mapVersion }) => mapVersion)).toEqual([7, 8]);
    });

    test('a call whose map never arrives is rejected without being executed', async () => {
      const replica = new Replica();
      const { route } = await serve(replica);
      const peer = link(route.address, { mapVersion: () => 2 });
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      peer.call(merge(1), 200, (outcome) => outcomes.push(outcome));
      await harness.until(() => outcomes.length === 1, 'the end');
      expect(replica.asked).toEqual([]);
    });

    test('rejects too many calls or bytes as overload', async () => {
      const replica = new Replica();
      replica.responding = false;
      const { route, server } = await serve(replica, {}, { callsInFlightMax: 3, bytesInFlightMax: 10_000 });
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      const note = (outcome: CallOutcome) => outcomes.push(outcome);
      peer.call(merge(6_000), 5_000, note);
      peer.call(merge(6_000), 5_000, note);
      peer.call(merge(10), 5_000, note);
      peer.call(merge(10), 5_000, note);
      peer.call(merge(10), 5_000, note);
      await harness.until(() => outcomes.length === 2, 'the rejections');
      expect(errorKinds(outcomes)).toEqual([
        ReplicaError_Kind.KIND_OVERLOADED,
        ReplicaError_Kind.KIND_OVERLOADED,
      ]);
      expect(server.callsInFlight).toBe(3);
      expect(server.counters.overloaded).toBe(2);
      for (const response of replica.responses)
        response({ $case: 'merged', value: { changed: true, synced: true } });
      await harness.until(() => outcomes.length === 5, 'the replies');
      expect(server.callsInFlight).toBe(0);
    });

    test.each([
      ['sender', {}, { queueBytesMax: 16_000 }],
      ['sender', {}, { callsInFlightMax: 16 }],
      ['receiver', { bytesInFlightMax: 16_000 }, {}],
      ['receiver', { callsInFlightMax: 16 }, {}],
    ])(
      'a full %s still takes a few small calls about linearizable keys (%j, %j)',
      async (_, serving, sending) => {
        const replica = new Replica();
        replica.responding = false;
        let [served, rejected] = [0, 0];
        const askOwner = (): Promise<never> => new Promise(() => served++);
        const { route } = await serve(replica, { handlers: { ...replica.handlers, askOwner } }, serving);
        const peer = link(route.address, {}, sending);
        await harness.until(() => peer.connected, 'the connection');
        const small = { $case: 'askOwner', value: AskOwner.create({ record: new Uint8Array(900) }) } as const;
        for (let i = 0; i < 20; i++) peer.call(merge(900), 5_000, () => rejected++);
        for (let i = 0; i < 20; i++) peer.call(small, 5_000, () => rejected++);
        await harness.until(() => replica.asked.length + served + rejected === 40, 'the calls');
        expect([replica.asked.length, served]).toEqual([16, 2]);
      },
    );

    test('replaces read replies that would exceed the memory limit with overload errors', async () => {
      const replica = new Replica();
      replica.responding = false;
      const { route } = await serve(replica, {}, { bytesInFlightMax: 100_000 });
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      for (let i = 0; i < 3; i++) peer.call(read(i), 5_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => replica.asked.length === 3, 'the calls');
      // Reply to all calls in one tick, so that nothing is flushed in between.
      harness.env.timers.endOfTick(() => {
        for (const response of replica.responses) {
          response({
            $case: 'stored',
            value: { record: new Uint8Array(60_000), digest: new Uint8Array(8), found: true },
          });
        }
      });
      await harness.until(() => outcomes.length === 3, 'the outcomes');
      expect(errorKinds(outcomes)).toEqual([
        'reply',
        ReplicaError_Kind.KIND_OVERLOADED,
        ReplicaError_Kind.KIND_OVERLOADED,
      ]);
    });

    test('a reply above the frame size limit fails only its own call', async () => {
      const replica = new Replica();
      replica.responding = false;
      const { route } = await serve(replica, {}, { replyBytesMax: 50_000 });
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      for (let i = 0; i < 3; i++) peer.call(read(i), 5_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => replica.asked.length === 3, 'the calls');
      replica.responses.forEach((response, index) => {
        const record = new Uint8Array(index === 1 ? 60_000 : 10);
        response({ $case: 'stored', value: { record, digest: new Uint8Array(8), found: true } });
      });
      await harness.until(() => outcomes.length === 3, 'the outcomes');
      expect(errorKinds(outcomes)).toEqual(['reply', ReplicaError_Kind.KIND_INVALID, 'reply']);
      expect(peer.connected).toBe(true);
    });

    test('a record that is much larger than the reply queue is delivered', async () => {
      const replica = new Replica();
      replica.responding = false;
      const { route } = await serve(replica, {}, { bytesInFlightMax: 10_000, replyBytesMax: 50_000 });
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      for (let i = 0; i < 2; i++) peer.call(read(i), 5_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => replica.asked.length === 2, 'the calls');
      const value = { record: new Uint8Array(45_000), digest: new Uint8Array(8), found: true };
      for (const respond of replica.responses) respond({ $case: 'stored', value });
      await harness.until(() => outcomes.length === 2, 'the outcomes');
      expect(errorKinds(outcomes)).toEqual(['reply', ReplicaError_Kind.KIND_OVERLOADED]);
    });

    test('does not start an expired call', async () => {
      const replica = new Replica();
      const { route, server } = await serve(replica);
      const stream = harness.network.dial(route.address, 'data');
      const replies: ExchangeResponse[] = [];
      stream.onFrame((frame) => replies.push(ExchangeResponse.decode(frame)));
      stream.send(ExchangeRequest.encode({ layoutVersion: 1, calls: [], hello: helloOf('n1') }).finish());
      stream.send(
        ExchangeRequest.encode({
          layoutVersion: 1,
          calls: [{ id: 5, timeoutMs: 0, call: read(1) }],
          hello: undefined,
        }).finish(),
      );
      await harness.until(() => replies.length === 2, 'the reply');
      expect(replies[1]?.replies[0]?.reply).toMatchObject({
        $case: 'error',
        value: { kind: ReplicaError_Kind.KIND_EXPIRED },
      });
      expect(replica.asked).toEqual([]);
      expect(server.counters.expired).toBe(1);
    });

    test('after a pause, a node skips writes whose callers timed out, but applies the merges that it missed', async () => {
      const replica = new Replica();
      const { route } = await serve(replica, { arrivedMs: () => harness.env.clock.monotonicMs() - 40_000 });
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      const operation = new Uint8Array([9]);
      peer.call({ $case: 'forwarded', value: { operation } }, 5_000, (outcome) => outcomes.push(outcome));
      peer.call(merge(1), 5_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => outcomes.length === 2, 'the replies');
      expect(errorKinds(outcomes)).toEqual([ReplicaError_Kind.KIND_EXPIRED, 'reply']);
      expect(replica.asked.map(({ $case }) => $case)).toEqual(['merge']);
    });
  });
}
