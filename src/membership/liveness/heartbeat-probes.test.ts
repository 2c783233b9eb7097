import { expect, test } from 'vitest';
import type { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import type { MemoryNetwork } from '../../../test/support/fakes/memory-network.ts';
import {
  heartbeatTimes,
  heartbeatWorld,
  helloOf,
  host,
} from '../../../test/support/services/heartbeat-world.ts';
import { Heartbeat } from './heartbeat.ts';
import { HeartbeatServer } from './heartbeat-server.ts';
import type { HeartbeatSample } from './liveness.ts';

/** Sets up three nodes: n1 requests probes from n2, which monitors n3. */
async function probing(): Promise<{
  readonly env: FakeEnv;
  readonly network: MemoryNetwork;
  readonly asking: Heartbeat;
  readonly listening: Heartbeat;
  readonly told: string[];
  readonly samples: HeartbeatSample[];
}> {
  const { env, network, ask, response, samples } = heartbeatWorld();
  await response(7503, 0, helloOf('n3'));
  const listening = new Heartbeat(
    { network, env, hello: () => helloOf('n2'), hybridMicros: () => 0, onResponse: () => {} },
    { peer: 'n3', address: { host, port: 7503 }, ...heartbeatTimes },
  );
  listening.start();
  const server = new HeartbeatServer({
    env,
    hello: () => helloOf('n2'),
    isMember: () => true,
    hybridMicros: () => env.clock.wallMicros(),
    probe: (node, done) => node === 'n3' && listening.probe(400, done),
  });
  await network.listen({ host, port: 7502 }, (_channel, stream) => server.accept(stream));
  const reported: string[] = [];
  const asking = ask(7502, {
    onProbed: (results) => reported.push(...results.map(({ nodeId, reachable }) => `${nodeId} ${reachable}`)),
  });
  return { env, network, asking, listening, told: reported, samples };
}

test('a prober sends an extra heartbeat, and reports success as soon as it gets a response', async () => {
  const { env, asking, told: reported, samples } = await probing();
  // Probes can't be requested before the handshake.
  expect(asking.askToProbe(['n3'])).toBe(false);
  env.advance(1_200);
  const before = samples.length;
  expect(asking.askToProbe(['n3', 'n9'])).toBe(true);
  env.advance(11);
  expect(reported).toEqual([]);
  // The four hops (n1, n2, n3, n2, n1) take 3 ms each.
  env.advance(2);
  // There is no result for n9, which the prober doesn't monitor.
  expect(reported).toEqual(['n3 true']);
  // The response to the request counts as a heartbeat from n2, but not as a periodic one.
  expect(samples.slice(before).map(({ regular }) => regular)).toEqual([false]);
  env.advance(10_000);
  expect(reported).toEqual(['n3 true']);
});

test('a prober that gets no response reports failure in time, and only once for a duplicate request', async () => {
  const { env, network, asking, told: reported } = await probing();
  env.advance(1_200);
  network.silence(7503, true);
  asking.askToProbe(['n3']);
  asking.askToProbe(['n3', 'n3']);
  env.advance(400);
  expect(reported).toEqual([]);
  env.advance(10);
  expect(reported).toEqual(['n3 false']);
});

test('a disconnected prober redials immediately, and reports success after the handshake', async () => {
  const { env, network, asking, told: reported } = await probing();
  env.advance(1_200);
  network.cut(7503);
  env.settle();
  asking.askToProbe(['n3']);
  env.advance(250);
  expect(reported).toEqual(['n3 true']);
});

test('a prober limits the number of concurrent probes', async () => {
  const { env, network, ask } = heartbeatWorld();
  let asked = 0;
  const server = new HeartbeatServer({
    env,
    hello: () => helloOf('n2'),
    isMember: () => true,
    hybridMicros: () => 0,
    probe: () => {
      asked++;
      return true;
    },
  });
  await network.listen({ host, port: 7500 }, (_channel, stream) => server.accept(stream));
  const asking = ask(7500);
  env.advance(100);
  asking.askToProbe(Array.from({ length: 100 }, (_, i) => `m${i}`));
  asking.askToProbe(Array.from({ length: 100 }, (_, i) => `k${i}`));
  env.advance(100);
  expect(asked).toBe(16);
});

test('a probe that could not start does not block later probes of the same node', async () => {
  const { env, network, ask } = heartbeatWorld();
  let takes = false;
  let asked = 0;
  const server = new HeartbeatServer({
    env,
    hello: () => helloOf('n2'),
    isMember: () => true,
    hybridMicros: () => 0,
    probe: (_node, done) => {
      asked++;
      if (takes) env.timers.after(1, () => done(true));
      return takes;
    },
  });
  await network.listen({ host, port: 7500 }, (_channel, stream) => server.accept(stream));
  const reported: string[] = [];
  const asking = ask(7500, { onProbed: (results) => reported.push(...results.map(({ nodeId }) => nodeId)) });
  env.advance(100);
  for (let i = 0; i < 20; i++) asking.askToProbe([`m${i}`]);
  env.advance(100);
  takes = true;
  asking.askToProbe(['m0', 'm19']);
  env.advance(100);
  expect(asked).toBe(22);
  expect(reported).toEqual(['m0', 'm19']);
});

test('a prober that stops monitoring the node reports failure immediately', async () => {
  const { env, network, asking, told: reported, listening } = await probing();
  env.advance(1_200);
  network.silence(7503, true);
  asking.askToProbe(['n3']);
  env.advance(20);
  listening.close();
  env.advance(20);
  expect(reported).toEqual(['n3 false']);
});
