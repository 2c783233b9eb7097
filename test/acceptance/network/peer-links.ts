/** Tests calls over a link, and their outcomes when the link breaks. */

import { describe, expect, test } from 'vitest';
import { MalformedError } from '../../../src/core/binary.ts';
import type { Env } from '../../../src/env/env.ts';
import type { FrameStream } from '../../../src/env/network.ts';
import { AskOwner, ExchangeResponse, ReplicaError_Kind } from '../../../src/gen/kindred/peer/v1/peer.ts';
import type { CallOutcome } from '../../../src/peer-link/call-outcome.ts';
import type { CallBody } from '../../../src/peer-link/peer-calls.ts';
import type { LinkState } from '../../../src/peer-link/peer-link.ts';
import type { PeerCallHandlers } from '../../../src/peer-link/served-calls.ts';
import { withManualClock } from '../../support/fakes/manual-clock.ts';

import { errorKinds, helloOf, merge, type NetworkBed, Replica, read } from './network-bed.ts';

export function peerLinks({ harness, listen, serve, link }: NetworkBed): void {
  describe('links', () => {
    test('every kind of call gets its reply', async () => {
      const replica = new Replica();
      const { route } = await serve(replica);
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      expect(peer.peer?.nodeId).toBe('n2');
      expect(peer.peer?.replicaId).toBe(42);
      expect(peer.latencyMs).toBeGreaterThanOrEqual(0);
      const outcomes: CallOutcome[] = [];
      const calls: CallBody[] = [
        read(258),
        merge(10),
        { $case: 'forwarded', value: { operation: new Uint8Array([9]) } },
        { $case: 'find', value: { key: new Uint8Array([1]), requestId: new Uint8Array(16) } },
      ];
      for (const call of calls) peer.call(call, 30_000, (outcome) => outcomes.push(outcome));
      expect(outcomes).toEqual([]);
      await harness.until(() => outcomes.length === 4, 'the outcomes');
      expect(outcomes).toEqual([
        {
          kind: 'reply',
          reply: {
            $case: 'stored',
            value: { record: new Uint8Array([1, 2]), digest: new Uint8Array(8), found: true },
          },
        },
        { kind: 'reply', reply: { $case: 'merged', value: { changed: true, synced: true } } },
        { kind: 'reply', reply: { $case: 'operationResult', value: new Uint8Array([9]) } },
        { kind: 'reply', reply: { $case: 'found', value: { found: false, dot: undefined } } },
      ]);
      expect(replica.contexts[0]?.node).toBe('n1');
      expect(peer.callsInFlight).toBe(0);
    });

    test('batches 1,000 calls from one tick, and their replies, into a few frames', async () => {
      const { route, server } = await serve(new Replica());
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      const before = { ...peer.counters };
      const received: number[] = [];
      for (let i = 0; i < 1_000; i++) {
        peer.call(read(i), 5_000, (outcome) => {
          if (outcome.kind === 'reply' && outcome.reply.$case === 'stored') {
            received.push(outcome.reply.value.record[0]! * 256 + outcome.reply.value.record[1]!);
          }
        });
      }
      await harness.until(() => received.length === 1_000, 'the replies');
      expect(received).toEqual(Array.from({ length: 1_000 }, (_, i) => i));
      expect(peer.counters.framesSent - before.framesSent).toBe(1);
      expect(peer.counters.framesReceived - before.framesReceived).toBeLessThanOrEqual(2);
      expect(server.counters.calls).toBe(1_000);
    });

    test('linearizable calls of consecutive ticks share a frame, unless the ticks are slow or another call is waiting', async () => {
      const { route } = await serve(new Replica());
      const { env, time } = withManualClock(harness.env);
      const peer = link(route.address, { env });
      await harness.until(() => peer.connected, 'the connection');
      const { framesSent } = peer.counters;
      const send = (call: CallBody) => () => peer.call(call, 5_000, () => {});
      const ask = send({ $case: 'askOwner', value: AskOwner.create() });
      const ticks = [ask, ask, () => {}, ask, send(read(1)), ask, () => time.advance(10)];
      const frames: number[] = [];
      const runNextTick = () => {
        ticks[frames.length]?.();
        env.timers.endOfTick(() => {
          if (frames.push(peer.counters.framesSent - framesSent) < ticks.length) runNextTick();
        });
      };
      runNextTick();
      await harness.until(() => frames.length === ticks.length, 'the last tick');
      expect(frames).toEqual([0, 0, 1, 1, 2, 2, 3]);
    });

    test('delivers every call in order when fault injection shortens the frames', async () => {
      const rare: ReadonlySet<string> = new Set([
        'peer-frame-cut-short',
        'peer-replies-cut-short',
        'peer-flush-late',
      ]);
      const env: Env = { ...harness.env, rarePath: (path) => rare.has(path) };
      const { route } = await serve(new Replica(), { env });
      const peer = link(route.address, { env });
      await harness.until(() => peer.connected, 'the connection');
      const before = { ...peer.counters };
      const received: number[] = [];
      for (let i = 0; i < 100; i++) {
        peer.call(read(i), 5_000, (outcome) => {
          if (outcome.kind === 'reply' && outcome.reply.$case === 'stored') {
            received.push(outcome.reply.value.record[0]! * 256 + outcome.reply.value.record[1]!);
          }
        });
      }
      await harness.until(() => received.length === 100, 'the replies');
      expect(received).toEqual(Array.from({ length: 100 }, (_, i) => i));
      expect(peer.counters.framesSent - before.framesSent).toBe(100);
      expect(peer.counters.framesReceived - before.framesReceived).toBe(100);
    });

    test('a node that has not joined rejects calls that require membership, without starting them', async () => {
      const replica = new Replica();
      const { route } = await serve(replica, {
        notServing: ({ needsJoined }) => (needsJoined ? 'the node is starting' : undefined),
      });
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      peer.call(read(1), 5_000, (outcome) => outcomes.push(outcome));
      const operation = new Uint8Array([9]);
      peer.call({ $case: 'forwarded', value: { operation } }, 5_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => outcomes.length === 2, 'the replies');
      expect(errorKinds(outcomes)).toEqual(['reply', ReplicaError_Kind.KIND_OVERLOADED]);
      expect(replica.asked.map(({ $case }) => $case)).toEqual(['read']);
    });

    test('a handler error becomes a reply, and only bugs are reported', async () => {
      const [malformed, disk, bug] = [new MalformedError('nonsense'), new Error('disk'), new Error('bug')];
      const reported: unknown[] = [];
      const handlers: PeerCallHandlers = {
        ...new Replica().handlers,
        read: () => {
          throw malformed;
        },
        merge: () => Promise.reject(disk),
        find: () => Promise.reject(bug),
      };
      const { route } = await serve(new Replica(), {
        handlers,
        storageFailure: (error) => (error === disk ? 'io' : undefined),
        onUnexpected: (error) => reported.push(error),
      });
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      const find: CallBody = {
        $case: 'find',
        value: { key: new Uint8Array(1), requestId: new Uint8Array() },
      };
      for (const call of [read(1), merge(1), find]) {
        const before = outcomes.length;
        peer.call(call, 5_000, (outcome) => outcomes.push(outcome));
        await harness.until(() => outcomes.length > before, 'the reply');
      }
      expect(errorKinds(outcomes)).toEqual([
        ReplicaError_Kind.KIND_INVALID,
        ReplicaError_Kind.KIND_STORAGE_FAILED,
        ReplicaError_Kind.KIND_STORAGE_FAILED,
      ]);
      expect(reported).toEqual([bug]);
    });

    test('a call rejected by fault injection is not started', async () => {
      const replica = new Replica();
      const env: Env = { ...harness.env, rarePath: (path) => path === 'replica-overloaded' };
      const { route } = await serve(replica, { env });
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      peer.call(merge(10), 5_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => outcomes.length === 1, 'the reply');
      expect(outcomes).toMatchObject([
        { kind: 'reply', reply: { $case: 'error', value: { kind: ReplicaError_Kind.KIND_OVERLOADED } } },
      ]);
      expect(replica.asked).toEqual([]);
    });

    test('splits frames at the size limit, and sends a larger call alone', async () => {
      const { route } = await serve(new Replica());
      const peer = link(route.address, {}, { frameBytesMax: 10_000 });
      await harness.until(() => peer.connected, 'the connection');
      let replies = 0;
      for (let i = 0; i < 10; i++)
        peer.call(merge(4_900), 5_000, (outcome) => (replies += outcome.kind === 'reply' ? 1 : 0));
      peer.call(merge(1_000_000), 5_000, (outcome) => (replies += outcome.kind === 'reply' ? 1 : 0));
      await harness.until(() => replies === 11, 'the replies');
      expect(peer.counters.framesSent).toBe(6);
    });

    test('calls to an unreachable peer fail promptly, but never synchronously', async () => {
      const { listener } = await listen(() => {});
      await listener.close();
      const states: LinkState[] = [];
      const peer = link({ host: '127.0.0.1', port: listener.port }, {}, { backoffMsMax: 100 });
      peer.onStateChange((state) => states.push(state));
      await harness.until(() => states.length >= 3, 'three attempts');
      expect(states[0]).toMatchObject({ kind: 'disconnected', reason: 'unreachable' });
      const outcomes: CallOutcome[] = [];
      peer.call(read(1), 1_000, (outcome) => outcomes.push(outcome));
      expect(outcomes).toEqual([]);
      await harness.until(() => outcomes.length === 1, 'the outcome');
      expect(outcomes).toEqual([{ kind: 'not-sent', reason: 'not-connected' }]);
    });

    test('a call without a reply times out as sent, and its late reply is ignored', async () => {
      const replica = new Replica();
      replica.responding = false;
      const { route } = await serve(replica);
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      peer.call(merge(10), 60, (outcome) => outcomes.push(outcome));
      const startedMs = harness.env.clock.monotonicMs();
      await harness.until(() => outcomes.length === 1, 'the timeout');
      expect(harness.env.clock.monotonicMs() - startedMs).toBeGreaterThanOrEqual(55);
      expect(outcomes).toEqual([{ kind: 'timed-out', sent: true }]);
      for (const response of replica.responses)
        response({ $case: 'merged', value: { changed: true, synced: true } });
      await harness.until(() => peer.counters.unknownReplies === 1, 'the late reply');
      expect(outcomes.length).toBe(1);
      expect(peer.counters.timedOut).toBe(1);
    });

    test('a pending call sets one timer, and a call with an earlier deadline moves it', async () => {
      const replica = new Replica();
      replica.responding = false;
      const { route } = await serve(replica);
      const delaysMs: number[] = [];
      const { timers } = harness.env;
      const env: Env = {
        ...harness.env,
        timers: {
          after(delayMs, task) {
            delaysMs.push(delayMs);
            return timers.after(delayMs, task);
          },
          every: (intervalMs, task) => timers.every(intervalMs, task),
          endOfTick: (task) => timers.endOfTick(task),
        },
      };
      const peer = link(route.address, { env }, { silentMsMax: 3_600_000 });
      await harness.until(() => peer.connected, 'the connection');
      delaysMs.length = 0;
      const outcomes: CallOutcome[] = [];
      for (const timeoutMs of [100_000, 100_000, 60])
        peer.call(merge(10), timeoutMs, (outcome) => outcomes.push(outcome));
      expect(delaysMs).toEqual([expect.closeTo(100_000, -1), expect.closeTo(60, -1)]);
      await harness.until(() => outcomes.length === 1, 'the timeout');
      expect(outcomes).toMatchObject([{ kind: 'timed-out' }]);
    });

    test('drops a connection that stays silent while calls are pending, not counting idle time', async () => {
      const replica = new Replica();
      replica.responding = false;
      const { route } = await serve(replica);
      const { env, time } = withManualClock(harness.env);
      const peer = link(route.address, { env }, { silentMsMax: 200, backoffMsMax: 100 });
      const states: string[] = [];
      peer.onStateChange((state) => states.push(state.kind === 'connected' ? 'connected' : state.message));
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      while (states.length === 1) {
        const { callsSent } = peer.counters;
        peer.call(merge(10), 60, (outcome) => outcomes.push(outcome));
        await harness.until(() => peer.counters.callsSent > callsSent, 'the call to be sent');
        // The call times out, and the link then stays idle for longer than `silentMsMax`.
        time.advance(500);
      }
      expect(states[1]).toMatch(/no response from .+ for 2\d\d ms$/);
      expect(outcomes.length).toBeGreaterThanOrEqual(2);
      replica.responding = true;
      await harness.until(() => peer.connected, 'the next connection');
      peer.call(merge(10), 30_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => outcomes.at(-1)?.kind === 'reply', 'the reply');
    });

    test('a broken stream marks sent calls as lost and queued calls as not sent, then reconnects', async () => {
      const replica = new Replica();
      replica.responding = false;
      const { route } = await serve(replica);
      const peer = link(route.address, {}, { backoffMsMax: 100 });
      const states: string[] = [];
      peer.onStateChange((state) => states.push(state.kind === 'connected' ? 'connected' : state.reason));
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: string[] = [];
      const note = (call: string) => (outcome: CallOutcome) => {
        outcomes.push(
          `${call} ${outcome.kind} ${'reason' in outcome ? outcome.reason : ''} ${peer.connected}`,
        );
      };
      peer.call(merge(10), 5_000, note('first'));
      await harness.until(() => replica.asked.length === 1, 'the call to arrive');
      route.cut();
      await harness.until(() => outcomes.length === 1, 'the outcome');
      expect(outcomes).toEqual(['first lost reset false']);
      await harness.until(() => peer.connected, 'the reconnection');
      expect(states).toEqual(['connected', 'reset', 'connected']);
      replica.responding = true;
      peer.call(merge(10), 5_000, note('second'));
      await harness.until(() => outcomes.length === 2, 'the outcome');
      expect(outcomes[1]).toBe('second reply  true');
    });

    test('calls queued behind a stalled stream are reported as not sent', async () => {
      let incoming: FrameStream | undefined;
      // This peer sends its handshake but never reads.
      const { route } = await listen((_channel, stream) => {
        incoming = stream;
        stream.send(
          ExchangeResponse.encode({
            replies: [],
            hello: { accepted: true, refusal: '', self: helloOf('n2'), setBack: false, outdated: false },
          }).finish(),
        );
      });
      const peer = link(route.address, {}, { queueBytesMax: 4 * 1024 * 1024, frameBytesMax: 100_000 });
      await harness.until(() => peer.connected && incoming !== undefined, 'the connection');
      const outcomes = new Map<number, CallOutcome>();
      let made = 0;
      const rejected = () => [...outcomes.values()].some((outcome) => outcome.kind === 'not-sent');
      while (!rejected()) {
        for (let i = 0; i < 10; i++) {
          const id = made++;
          peer.call(merge(100_000), 60_000, (outcome) => outcomes.set(id, outcome));
        }
        await harness.until(() => true, 'a moment');
        expect(made).toBeLessThan(2_000);
      }
      expect([...outcomes.values()].every((o) => o.kind === 'not-sent' && o.reason === 'queue-full')).toBe(
        true,
      );
      const full = outcomes.size;
      route.cut();
      await harness.until(() => outcomes.size === made, 'all outcomes');
      const rest = [...outcomes.entries()].slice(full).sort(([a], [b]) => a - b);
      const kinds = rest.map(([, outcome]) => `${outcome.kind} ${'reason' in outcome ? outcome.reason : ''}`);
      const lost = kinds.filter((kind) => kind === 'lost reset').length;
      const notSent = kinds.filter((kind) => kind === 'not-sent not-connected').length;
      expect(lost).toBeGreaterThan(0);
      expect(notSent).toBeGreaterThan(0);
      expect(lost + notSent).toBe(rest.length);
      // All lost calls precede the unsent calls.
      expect(kinds.slice(0, lost).every((kind) => kind === 'lost reset')).toBe(true);
      // About 4 MiB of 100 kB calls were queued, which is within the limit.
      expect(notSent).toBeLessThanOrEqual(42);
    });

    test('a call that expires behind a full stream is reported as not sent', async () => {
      const { route } = await listen((_channel, stream) => {
        stream.send(
          ExchangeResponse.encode({
            replies: [],
            hello: { accepted: true, refusal: '', self: helloOf('n2'), setBack: false, outdated: false },
          }).finish(),
        );
      });
      const peer = link(route.address, {}, { frameBytesMax: 1_000_000, queueBytesMax: 64 * 1024 * 1024 });
      await harness.until(() => peer.connected, 'the connection');
      for (let i = 0; i < 40; i++) peer.call(merge(1_000_000), 60_000, () => {});
      await harness.until(() => true, 'a moment');
      const outcomes: CallOutcome[] = [];
      peer.call(read(1), 50, (outcome) => outcomes.push(outcome));
      await harness.until(() => outcomes.length === 1, 'the timeout');
      expect(outcomes).toEqual([{ kind: 'timed-out', sent: false }]);
    });

    test('reconnects to a peer that restarts on the same address', async () => {
      const first = await serve(new Replica());
      const address = { host: '127.0.0.1', port: first.listener.port };
      const states: string[] = [];
      const peer = link(address, {}, { backoffMsMax: 100 });
      peer.onStateChange((state) => states.push(state.kind === 'connected' ? 'connected' : state.reason));
      await harness.until(() => peer.connected, 'the connection');
      await first.listener.close();
      await harness.until(() => states.includes('unreachable'), 'the peer to be gone');
      const replica = new Replica();
      await serve(replica, {}, {}, address);
      await harness.until(() => peer.connected, 'the peer to be back');
      let replied = false;
      peer.call(read(1), 30_000, (outcome) => {
        replied = outcome.kind === 'reply';
      });
      await harness.until(() => replied, 'the reply');
      expect(replica.asked.length).toBe(1);
    });

    test('a link skips its backoff when notified that the peer is up', async () => {
      let isMember = false;
      const handshakes: string[] = [];
      const { route } = await serve(new Replica(), {
        isMember: () => isMember,
        onHandshake: (node) => handshakes.push(node),
      });
      const rejections: string[] = [];
      const peer = link(
        route.address,
        { onRejected: (reason) => rejections.push(reason) },
        { rejectedRetryMs: 3_600_000 },
      );
      await harness.until(() => rejections.length === 1, 'the rejection, which starts a half-hour backoff');
      expect(handshakes).toEqual([]);
      isMember = true;
      peer.redial();
      await harness.until(() => peer.connected, 'the connection');
      expect(handshakes).toEqual(['n1']);
      // Redialing has no effect on a connected link.
      peer.redial();
      await harness.until(() => handshakes.length === 1 && peer.connected, 'nothing else');
      expect(peer.counters.connects).toBe(1);
    });

    test('closing the link ends every call and stops reconnecting', async () => {
      const replica = new Replica();
      replica.responding = false;
      const { route, server } = await serve(replica);
      const peer = link(route.address);
      await harness.until(() => peer.connected, 'the connection');
      const outcomes: CallOutcome[] = [];
      peer.call(merge(10), 5_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => replica.asked.length === 1, 'the call');
      peer.call(merge(10), 5_000, (outcome) => outcomes.push(outcome));
      peer.close();
      expect(peer.connected).toBe(false);
      peer.call(merge(10), 5_000, (outcome) => outcomes.push(outcome));
      await harness.until(() => outcomes.length === 3, 'the outcomes');
      expect(outcomes).toEqual([
        { kind: 'lost', reason: 'closed' },
        { kind: 'not-sent', reason: 'closed' },
        { kind: 'not-sent', reason: 'closed' },
      ]);
      await harness.until(() => server.callsInFlight === 0, 'the server to release the calls');
      expect(peer.counters.connects).toBe(1);
    });
  });
}
