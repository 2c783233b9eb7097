import { expect, test } from 'vitest';
import { heartbeatWorld, helloOf, host } from '../../../test/support/services/heartbeat-world.ts';
import { soleLiveness } from '../../../test/support/services/liveness-world.ts';
import type { FrameStream } from '../../env/network.ts';
import { HeartbeatRequest, HeartbeatResponse, type Hello } from '../../gen/kindred/peer/v1/peer.ts';
import { StoreWitness } from '../store-witness.ts';
import { StoredMarks } from '../stored-watermarks.ts';
import type { HeartbeatDependencies } from './heartbeat.ts';
import { HeartbeatServer } from './heartbeat-server.ts';

test('measures the round-trip time and the clock offset every 500 ms', async () => {
  const { env, samples, events, ask, response } = heartbeatWorld(3);
  // The peer's wall clock was ahead and has been corrected. Its hybrid clock never moves back.
  await response(7500, 250_000);
  ask(7500);
  env.advance(10);
  // The handshake is a heartbeat. Connecting, sending and responding take 3 ms each, and the first two overlap.
  expect(samples.length).toBe(1);
  expect(events).toEqual(['open n2']);
  env.advance(5_010);
  expect(samples.length).toBe(11);
  const expected = { roundTripMs: 6, clockOffsetMicros: 0, hybridOffsetMicros: 247_000, regular: true };
  const ownMicros = 1_700_000_000_000_000;
  const clock = { earliestMicros: ownMicros - 3_000, latestMicros: ownMicros + 4_000, ownMicros };
  expect(samples.at(-1)).toEqual({ ...expected, clock });
});

test('heartbeats are sent together, whenever their connections were opened', async () => {
  const { env, samples, ask, response } = heartbeatWorld(0);
  await response(7500);
  for (let peer = 0; peer < 5; peer++) {
    ask(7500);
    env.advance(170);
  }
  env.advance(1_000);
  const bursts: number[] = [];
  for (let ms = 0; ms < 1_000; ms++) {
    samples.length = 0;
    env.advance(1);
    if (samples.length > 0) bursts.push(samples.length);
  }
  expect(bursts).toEqual([5, 5]);
});

test('reports a dead peer immediately, and reconnects when it is back', async () => {
  const { env, network, samples, events, ask, response } = heartbeatWorld();
  const listener = await network.listen({ host, port: 7500 }, () => {});
  await listener.close();
  ask(7500);
  env.advance(20_000);
  const attempts = events.length;
  expect(events[0]).toBe('broken connection refused by 127.0.0.1:7500');
  // Full jitter up to 2 s: about one attempt a second.
  expect(attempts).toBeGreaterThan(10);
  expect(attempts).toBeLessThan(60);
  await response(7500);
  env.advance(2_100);
  expect(events.at(-1)).toBe('open n2');
  expect(samples.length).toBeGreaterThan(0);
  network.cut(7500);
  env.advance(1);
  expect(events.at(-1)).toBe('broken connection to port 7500 was cut');
});

test('redial resets the backoff', async () => {
  const { env, events, ask, response } = heartbeatWorld();
  const heartbeat = ask(7500);
  env.advance(20_000);
  const attempts = events.length;
  await response(7500);
  heartbeat.redial();
  // It reconnects within the initial backoff of 100 ms, instead of up to 2 s.
  env.advance(110);
  expect(events.slice(attempts)).toEqual(['open n2']);
  heartbeat.redial();
  env.advance(3_000);
  expect(events.slice(attempts)).toEqual(['open n2']);
  heartbeat.close();
  heartbeat.redial();
  env.advance(5_000);
  expect(events.slice(attempts)).toEqual(['open n2']);
  expect(env.timersPending).toBe(0);
});

test('a silent peer produces no samples, and its late responses count when they arrive', async () => {
  const { env, network, samples, ask, response } = heartbeatWorld();
  await response(7500);
  ask(7500);
  env.advance(1_100);
  const before = samples.length;
  network.silence(7500, true);
  env.advance(3_000);
  expect(samples.length).toBe(before);
  network.silence(7500, false);
  env.advance(600);
  expect(samples.length).toBe(before + 1);
});

test('replaces a connection that gets no responses', async () => {
  const { env, network, events, samples, ask, response } = heartbeatWorld();
  await response(7500);
  ask(7500);
  env.advance(1_100);
  network.silence(7500, true);
  env.advance(3_600);
  expect(events.at(-1)).toMatch(/^broken no heartbeat response from 127.0.0.1:7500 for \d+ ms$/);
  const before = samples.length;
  network.silence(7500, false);
  env.advance(5_100);
  expect(events.at(-1)).toBe('open n2');
  expect(samples.length).toBeGreaterThan(before);
});

test('reads buffered responses after a local stall before it times out', async () => {
  const { env, events, ask, response } = heartbeatWorld();
  await response(7500);
  ask(7500);
  env.advance(1_100);
  env.stall(4_000);
  env.advance(1_000);
  expect(events).toEqual(['open n2']);
});

test('the dialing side also detects a store that was rolled back', async () => {
  const { env, events, samples, ask, response } = heartbeatWorld();
  const witness = new StoreWitness();
  const before = helloOf('n2', { generation: 1, openedAtMark: 5_000_000 });
  expect(witness.setBack(before)).toBeUndefined();
  witness.heard(before, 9_000_000);
  await response(7500, 0, helloOf('n2', { generation: 2, openedAtMark: 6_000_000 }));
  ask(7500, { witness });
  env.advance(3_000);
  expect(events[0]).toMatch(/^broken rejected: the data store of n2 was rolled back/);
  expect(samples).toEqual([]);
});

test('a rejected handshake is reported with its reason, and retried', async () => {
  const { env, events, samples, ask, response } = heartbeatWorld();
  await response(7500, 0, helloOf('n2', { clusterId: 'other' }));
  ask(7500);
  env.advance(10_000);
  expect(new Set(events)).toEqual(
    new Set(['broken rejected: cluster IDs differ: "test" on "n1", "other" on "n2"']),
  );
  expect(events.length).toBeGreaterThan(3);
  expect(samples).toEqual([]);
});

test('both sides close the stream on an invalid frame', async () => {
  const { env, network, events, ask, response } = heartbeatWorld();
  const server = await response(7500);
  const stream = network.dial({ host, port: 7500 }, 'control');
  let closed = false;
  stream.onFrame(() => {});
  stream.onClose(() => {
    closed = true;
  });
  stream.send(new Uint8Array([255, 255]));
  env.advance(20);
  expect(closed).toBe(true);
  expect(server.acceptor.size).toBe(0);

  let incoming: FrameStream | undefined;
  await network.listen({ host, port: 7501 }, (_channel, accepted) => {
    incoming = accepted;
    accepted.onFrame((frame) => {
      const { sequence } = HeartbeatRequest.decode(frame);
      accepted.send(
        HeartbeatResponse.encode({
          sequence,
          answeredAt: 1,
          hello: undefined,
          storedMark: 0,
          probed: [],
          wallClock: 0,
        }).finish(),
      );
    });
  });
  ask(7501);
  env.advance(20);
  expect(incoming).toBeDefined();
  expect(events).toEqual(['broken 127.0.0.1:7501 sent a first frame that is not a handshake response']);
});

test('ignores a response to a heartbeat that was never sent', async () => {
  const { env, network, samples, ask } = heartbeatWorld();
  await network.listen({ host, port: 7500 }, (_channel, stream) => {
    stream.onFrame(() => {
      const hello = { accepted: true, refusal: '', self: helloOf('n2'), setBack: false, outdated: false };
      stream.send(
        HeartbeatResponse.encode({
          sequence: 77,
          answeredAt: 1,
          hello,
          storedMark: 0,
          probed: [],
          wallClock: 0,
        }).finish(),
      );
    });
  });
  ask(7500);
  env.advance(100);
  expect(samples).toEqual([]);
});

test('close leaves nothing running', async () => {
  const { env, samples, ask, response } = heartbeatWorld();
  const server = await response(7500);
  const heartbeat = ask(7500);
  env.advance(1_000);
  heartbeat.close();
  server.acceptor.closeAll();
  env.advance(100);
  const before = samples.length;
  env.advance(5_000);
  expect(samples.length).toBe(before);
  expect(env.timersPending).toBe(0);
});

test('with the failure detector, a killed peer becomes suspect when both channels break, and fails soon after', async () => {
  const { env, network, ask, response } = heartbeatWorld();
  await response(7500);
  const liveness = soleLiveness(env, ['n2']);
  liveness.start();
  ask(7500, {
    onResponse: (sample) => liveness.heartbeatResponded('n2', sample),
    onBroken: (reason) => liveness.channelBroken('n2', 'control', reason),
  });
  env.advance(700);
  expect(liveness.state('n2')).toBe('up');
  liveness.channelBroken('n2', 'data', 'reset');
  network.cut(7500);
  network.silence(7500, true);
  env.settle();
  expect(liveness.state('n2')).toBe('suspect');
  env.advance(700);
  expect(liveness.state('n2')).toBe('failed');
  network.silence(7500, false);
  // The pending dial times out after 3 s.
  env.advance(5_500);
  expect(liveness.state('n2')).toBe('up');
});

test('rejects a store that reopens below the watermark in its heartbeats, and explains why', async () => {
  const { env, events, ask, response } = heartbeatWorld();
  await response(7500);
  let mark = 1_000_000;
  const reported: string[] = [];
  const onSetBack = (reason: string): void => {
    reported.push(reason);
  };
  const life = (generation: number, openedAtMark: number): Partial<HeartbeatDependencies> => ({
    hello: () => helloOf('n1', { generation, openedAtMark }),
    storedMark: () => mark,
    onSetBack,
  });
  const first = ask(7500, life(1, 1_000_000));
  env.advance(1_000);
  mark = 9_000_000;
  env.advance(1_000);
  first.close();
  // The same store is accepted after a normal restart and after a reconnect.
  for (let times = 0; times < 2; times++) {
    const second = ask(7500, life(2, 9_000_000));
    env.advance(1_000);
    second.close();
  }
  expect(reported).toEqual([]);
  // It's rejected after a restart from a snapshot that predates the last watermark.
  events.length = 0;
  const third = ask(7500, life(3, 8_500_000));
  env.advance(10_000);
  third.close();
  expect(reported.length).toBeGreaterThan(1);
  expect(reported[0]).toContain('the data store of n1 was rolled back: it opened about 1 s behind');
  expect(events.some((event) => event.startsWith('open'))).toBe(false);
  // It's accepted under a new replica ID.
  ask(7500, { ...life(4, 8_500_000), hello: () => helloOf('n1', { replicaId: 2, generation: 4 }) });
  env.advance(1_000);
  expect(events.at(-1)).toBe('open n2');
});

test('accepts a store that reports no watermark', async () => {
  const { env, events, ask, response } = heartbeatWorld();
  await response(7500);
  const first = ask(7500, { storedMark: () => 5_000_000 });
  env.advance(1_000);
  first.close();
  const second = ask(7500, { hello: () => helloOf('n1', { generation: 2, openedAtMark: 0 }) });
  env.advance(1_000);
  second.close();
  expect(events).toEqual(['open n2', 'open n2']);
});

test('obeys an order to stop its store only from the peer that it dialed', async () => {
  const { env, network, ask } = heartbeatWorld();
  let self: Hello | undefined;
  await network.listen({ host, port: 7500 }, (_channel, stream) => {
    stream.onFrame(() => {
      const hello = { accepted: false, refusal: 'older', self, setBack: true, outdated: true };
      const response = { sequence: 1, answeredAt: 0, storedMark: 0, probed: [], wallClock: 0, hello };
      stream.send(HeartbeatResponse.encode(response).finish());
    });
  });
  const reported: string[] = [];
  ask(7500, { onOutdated: (reason) => reported.push(reason), onSetBack: (reason) => reported.push(reason) });
  for (self of [undefined, helloOf('n3'), helloOf('n2', { clusterId: 'other' })]) env.advance(5_000);
  expect(reported).toEqual([]);
  self = helloOf('n2');
  env.advance(5_000);
  expect(reported[0]).toBe('older');
});

test('both ends exchange watermarks, and keep the newest one of the current store', async () => {
  const { env, network, ask } = heartbeatWorld();
  let mark = 5_000;
  const heardByServer = new StoredMarks();
  const server = new HeartbeatServer({
    env,
    hello: () => helloOf('n2'),
    isMember: () => true,
    hybridMicros: () => 0,
    marks: heardByServer,
    storedMark: () => mark,
  });
  await network.listen({ host, port: 7500 }, (_channel, stream) => server.accept(stream));
  const heard = new StoredMarks();
  ask(7500, { marks: heard, storedMark: () => 777 });
  expect(heard.of('n2')).toBe(0);
  env.advance(600);
  expect(heard.of('n2')).toBe(5_000);
  expect(heardByServer.of('n1')).toBe(777);
  mark = 6_000;
  env.advance(600);
  expect(heard.of('n2')).toBe(6_000);
  // A late frame doesn't lower the watermark.
  heard.heard(helloOf('n2'), 5_500);
  expect(heard.of('n2')).toBe(6_000);
  // A new store on the same node starts over, and a late frame from the old store is ignored.
  heard.heard(helloOf('n2', { replicaId: 2, generation: 2 }), 100);
  heard.heard(helloOf('n2'), 9_000);
  expect(heard.of('n2')).toBe(100);
  // A store that took a new ID after a rollback also starts over, even though its clock moved back too.
  heard.heard(helloOf('n2', { replicaId: 3, formerReplicaId: 2, generation: 1 }), 50);
  heard.heard(helloOf('n2', { replicaId: 2, generation: 2 }), 9_000);
  expect(heard.of('n2')).toBe(50);
  // The process that responds at the address always wins, even if it uses the old disk or an emptied one.
  heard.answered(helloOf('n2', { replicaId: 2, generation: 3 }), 9_500);
  expect(heard.of('n2')).toBe(9_500);
  heard.answered(helloOf('n2', { replicaId: 4, generation: 1 }), 10);
  heard.answered(helloOf('n2', { replicaId: 4, generation: 1 }), 5);
  expect(heard.of('n2')).toBe(10);
});
