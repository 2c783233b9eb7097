import { expect, test } from 'vitest';
import { SeededRandom } from '../../../test/support/fakes/seeded-random.ts';
import { livenessWorld, sample, steps } from '../../../test/support/services/liveness-world.ts';

test('this node is up, a nonmember is failed, and a peer that has not responded yet is suspect', () => {
  const { liveness } = livenessWorld(['n2', 'n3']);
  expect(liveness.state('n1')).toBe('up');
  expect(liveness.isUp('n1')).toBe(true);
  expect(liveness.state('n9')).toBe('failed');
  expect(liveness.isUp('n9')).toBe(false);
  expect(liveness.viewOf('n9')).toBeUndefined();
  expect(liveness.state('n2')).toBe('suspect');
  expect(liveness.isUp('n2')).toBe(true);
});

test('a silent peer is suspect within 3 s, and failed within 4 s if no indirect probe reaches it', () => {
  const { env, liveness, changes, probes, pass } = livenessWorld(['n2', 'n3', 'n4']);
  pass(20_000, ['n2', 'n3', 'n4']);
  expect(steps(changes)).toEqual(['n2 up', 'n3 up', 'n4 up']);
  changes.length = 0;
  const silentFromMs = env.clock.monotonicMs();
  const at: number[] = [];
  liveness.onChange(() => at.push(env.clock.monotonicMs() - silentFromMs));
  pass(6_000, ['n3', 'n4']);
  expect(steps(changes)).toEqual(['n2 suspect', 'n2 failed']);
  expect(probes).toEqual(['n2 through n3,n4']);
  expect(at[0]).toBeGreaterThan(2_500);
  expect(at[0]).toBeLessThanOrEqual(3_000);
  expect(at[1]).toBeLessThanOrEqual(4_000);
  expect(changes[0]?.reason).toMatch(/^no heartbeat response for \d+ ms \(phi [5-7]\.\d\)$/);
  expect(changes[1]?.reason).toMatch(
    /^no heartbeat response for \d+ ms \(phi \d+\.\d\), and no other node was available to probe it$/,
  );
  expect(liveness.isUp('n2')).toBe(false);
  liveness.heartbeatResponded('n2', sample);
  expect(changes.at(-1)).toMatchObject({
    node: 'n2',
    from: 'failed',
    to: 'up',
    reason: 'it responded to a heartbeat',
  });
});

test('the reason for a failure cites only the probers that responded', () => {
  const { liveness, pass } = livenessWorld(['n2', 'n3', 'n4']);
  pass(5_000, ['n2', 'n3', 'n4']);
  liveness.channelBroken('n2', 'data', 'reset');
  liveness.channelBroken('n2', 'control', 'reset');
  liveness.probed('n2', 'n4', false);
  pass(2_000, ['n4']);
  expect(liveness.viewOf('n2')?.reason).toBe(
    'both channels are broken (reset), and n4 cannot reach it either',
  );
});

test('two failed indirect probes mark the peer as failed before the probe timeout', () => {
  const { env, liveness, changes, pass } = livenessWorld(['n2', 'n3', 'n4']);
  pass(5_000, ['n2', 'n3', 'n4']);
  liveness.channelBroken('n2', 'data', 'reset');
  liveness.channelBroken('n2', 'control', 'reset');
  expect(changes.at(-1)).toMatchObject({ to: 'suspect', reason: 'both channels are broken (reset)' });
  liveness.probed('n2', 'n3', false);
  // Unsolicited and duplicate results are ignored.
  liveness.probed('n2', 'n3', false);
  liveness.probed('n2', 'n9', false);
  expect(liveness.state('n2')).toBe('suspect');
  liveness.probed('n2', 'n4', false);
  expect(changes.at(-1)).toMatchObject({
    to: 'failed',
    reason: 'both channels are broken (reset), and neither n3 nor n4 reaches it',
  });
  expect(liveness.probes).toEqual({ reached: 0, unreached: 2, unanswered: 0 });
  env.advance(1_000);
  expect(liveness.state('n2')).toBe('failed');
});

test('a killed peer fails within a second even if no prober responds', () => {
  const { env, liveness, pass } = livenessWorld(['n2', 'n3', 'n4']);
  pass(5_000, ['n2', 'n3', 'n4']);
  liveness.channelBroken('n2', 'data', 'reset');
  liveness.channelBroken('n2', 'control', 'connection refused');
  expect(liveness.state('n2')).toBe('suspect');
  env.advance(700);
  expect(liveness.state('n2')).toBe('failed');
  // Two probers are up but don't respond at all, which suggests a local problem.
  expect(liveness.probes).toEqual({ reached: 0, unreached: 0, unanswered: 2 });
  expect(liveness.healthScore).toBe(1);
});

test('a peer that an indirect probe reaches stays suspect and is probed again until the suspicion times out', () => {
  const { env, liveness, changes, probes } = livenessWorld(['n2', 'n3', 'n4']);
  const response = (nodes: readonly string[]): void => {
    for (const node of nodes) liveness.heartbeatResponded(node, sample);
  };
  for (let t = 0; t < 5_000; t += 500) {
    response(['n2', 'n3', 'n4']);
    env.advance(500);
  }
  const silentFromMs = env.clock.monotonicMs() - 500;
  for (let t = 0; liveness.state('n2') !== 'failed' && t < 20_000; t += 100) {
    env.advance(100);
    if (t % 500 === 0) response(['n3', 'n4']);
    liveness.probed('n2', 'n3', true);
  }
  expect(steps(changes.slice(3))).toEqual(['n2 suspect', 'n2 failed']);
  expect(probes.length).toBeGreaterThan(5);
  expect(changes.at(-1)?.reason).toMatch(
    /, and n3 reaches it, but this node has been unable to for too long$/,
  );
  const tookMs = env.clock.monotonicMs() - silentFromMs;
  expect(tookMs).toBeGreaterThan(8_000);
  expect(tookMs).toBeLessThan(10_000);
});

test('the reason names the prober that reaches a suspect peer', () => {
  const { env, liveness, pass } = livenessWorld(['n2', 'n3', 'n4']);
  pass(5_000, ['n2', 'n3', 'n4']);
  liveness.channelBroken('n2', 'data', 'reset');
  liveness.channelBroken('n2', 'control', 'reset');
  liveness.probed('n2', 'n4', true);
  env.advance(200);
  expect(liveness.viewOf('n2')?.reason).toBe('both channels are broken (reset), but n4 reaches it');
  liveness.heartbeatResponded('n2', sample);
  expect(liveness.state('n2')).toBe('up');
});

test('without probers, broken channels get one probe timeout to reconnect', () => {
  const { env, liveness, changes, pass } = livenessWorld(['n2']);
  pass(5_000, ['n2']);
  liveness.channelBroken('n2', 'data', 'reset');
  liveness.channelBroken('n2', 'control', 'reset');
  env.advance(300);
  expect(steps(changes)).toEqual(['n2 up', 'n2 suspect']);
  env.advance(400);
  expect(changes.at(-1)).toMatchObject({
    to: 'failed',
    reason: 'both channels are broken (reset), and no other node was available to probe it',
  });
});

test('a peer stays up unless both channels are broken at the same time', () => {
  const { env, liveness, pass } = livenessWorld(['n2', 'n3']);
  pass(2_000, ['n2', 'n3']);
  liveness.channelBroken('n2', 'data', 'reset');
  liveness.channelBroken('n3', 'data', 'reset');
  liveness.channelOpened('n3', 'data');
  liveness.channelBroken('n3', 'control', 'reset');
  env.advance(400);
  expect(liveness.state('n2')).toBe('up');
  expect(liveness.state('n3')).toBe('up');
});

test('after a local stall, checks are suspended until peers can respond to new heartbeats', () => {
  const { env, liveness, changes, pass } = livenessWorld(['n2', 'n3']);
  pass(5_000, ['n2', 'n3']);
  changes.length = 0;
  env.stall(30_000);
  // The stall itself may have caused these disconnects.
  liveness.channelBroken('n3', 'data', 'reset');
  liveness.channelBroken('n3', 'control', 'reset');
  env.advance(1_900);
  expect(changes).toEqual([]);
  liveness.heartbeatResponded('n2', sample);
  // The 32 s gap isn't sampled, so the mean is unchanged.
  expect(liveness.viewOf('n2')?.phi).toBeLessThan(0.01);
  env.advance(900);
  // The grace period is over, and both channels to n3 are still broken.
  expect(steps(changes)).toEqual(['n3 suspect', 'n3 failed']);
  env.advance(2_900);
  expect(steps(changes)[2]).toBe('n2 suspect');
});

test('late local timers lengthen the timeouts until local health recovers', () => {
  const silenceUntilFailed = (late: boolean): number => {
    const { env, liveness, pass } = livenessWorld(['n2']);
    pass(10_000, ['n2']);
    const sinceMs = env.clock.monotonicMs();
    while (liveness.state('n2') !== 'failed') {
      if (late) env.stall(600);
      env.advance(100);
      if (env.clock.monotonicMs() > 60_000) throw new Error('never failed');
    }
    return env.clock.monotonicMs() - sinceMs;
  };
  const wellMs = silenceUntilFailed(false);
  const lateMs = silenceUntilFailed(true);
  expect(lateMs).toBeGreaterThan(wellMs + 3_000);
  expect(lateMs).toBeLessThan(10_000);

  const { env, liveness } = livenessWorld([]);
  for (let i = 0; i < 20; i++) {
    env.stall(600);
    env.advance(100);
  }
  expect(liveness.healthScore).toBeGreaterThanOrEqual(6);
  env.advance(8_000);
  expect(liveness.healthScore).toBe(0);
});

test('a silent peer fails within 10 s even in the worst case', () => {
  const { env, liveness } = livenessWorld(['n2']);
  // Use the most jitter that never raises suspicion.
  for (let i = 0; i < 200; i++) {
    env.advance(i % 2 === 0 ? 2_900 : 10);
    liveness.heartbeatResponded('n2', sample);
  }
  const sinceMs = env.clock.monotonicMs();
  while (liveness.state('n2') !== 'failed' && env.clock.monotonicMs() - sinceMs < 60_000) {
    env.stall(600);
    env.advance(100);
  }
  expect(env.clock.monotonicMs() - sinceMs).toBeLessThan(10_000);
});

test('a flapping peer needs more consecutive responses to recover, up to a limit', () => {
  const { env, liveness, pass } = livenessWorld(['n2']);
  pass(3_000, ['n2']);
  const responsesAsked: number[] = [];
  for (let round = 0; round < 7; round++) {
    liveness.channelBroken('n2', 'data', 'reset');
    liveness.channelBroken('n2', 'control', 'reset');
    env.advance(700);
    expect(liveness.state('n2')).toBe('failed');
    liveness.channelOpened('n2', 'data');
    let responses = 0;
    while (liveness.state('n2') !== 'up') {
      liveness.heartbeatResponded('n2', sample);
      responses++;
      if (liveness.state('n2') === 'failed') {
        expect(liveness.viewOf('n2')?.reason).toMatch(/^it recovered \d times in the last minute, and has/);
      }
      env.advance(500);
    }
    responsesAsked.push(responses);
  }
  expect(responsesAsked).toEqual([1, 2, 3, 4, 5, 5, 5]);
  pass(60_000, ['n2']);
  liveness.channelBroken('n2', 'data', 'reset');
  liveness.channelBroken('n2', 'control', 'reset');
  env.advance(700);
  liveness.heartbeatResponded('n2', sample);
  expect(liveness.state('n2')).toBe('up');
});

test.each([1, 2, 3, 4, 5])(
  'seed %d: a peer with frequent one-second stalls is never suspected in 30 minutes',
  (seed) => {
    const { env, liveness, changes } = livenessWorld(['n2', 'n3', 'n4']);
    const random = new SeededRandom(seed);
    const { clock, timers } = env;
    // Responses are delayed until the stall ends, and then arrive together.
    let pausedUntilMs = 0;
    const asks = timers.every(500, () => {
      for (const node of ['n2', 'n3', 'n4']) {
        const restMs = node === 'n2' ? Math.max(0, pausedUntilMs - clock.monotonicMs()) : 0;
        timers.after(restMs + random.below(40), () => liveness.heartbeatResponded(node, sample));
      }
    });
    const pauses = timers.every(1_700, () => {
      pausedUntilMs = clock.monotonicMs() + random.between(700, 1_300);
    });
    env.advance(1_800_000);
    expect(steps(changes).sort()).toEqual(['n2 up', 'n3 up', 'n4 up']);
    // The stalls barely delay the detection of a real failure.
    pauses.cancel();
    asks.cancel();
    env.advance(6_500);
    expect(liveness.state('n2')).toBe('failed');
  },
);

test('the view reports ages, clock offsets, round-trip times, phi and reasons', () => {
  const { env, liveness, board, pass } = livenessWorld(['n2', 'n3']);
  pass(500, ['n2']);
  env.advance(300);
  liveness.heartbeatResponded('n2', { roundTripMs: 10, clockOffsetMicros: -50, regular: true });
  env.advance(200);
  board.incarnations.set('n2', 3);
  const [n2, n3] = liveness.view();
  expect(n2).toMatchObject({
    node: 'n2',
    state: 'up',
    reason: 'it responded to a heartbeat',
    lastHeartbeatAgoMs: 200,
    clockOffsetMicros: -50,
    roundTripMs: 3,
    sinceMs: 500,
    incarnation: 3,
  });
  expect(n2?.phi).toBeLessThan(0.001);
  expect(n3).toMatchObject({
    node: 'n3',
    state: 'suspect',
    reason: 'it has not responded yet',
    lastHeartbeatAgoMs: undefined,
    clockOffsetMicros: undefined,
    roundTripMs: undefined,
    sinceMs: 1_000,
    incarnation: 0,
  });
});

test('discards the clock offset of a failed peer', () => {
  const { env, liveness } = livenessWorld(['n2']);
  liveness.heartbeatResponded('n2', { roundTripMs: 1, clockOffsetMicros: 86_400_000_000, regular: true });
  expect(liveness.viewOf('n2')?.clockOffsetMicros).toBe(86_400_000_000);
  env.advance(20_000);
  expect(liveness.viewOf('n2')).toMatchObject({ state: 'failed', clockOffsetMicros: undefined });
});

test('close stops all checks', () => {
  const { env, liveness, changes } = livenessWorld(['n2', 'n3']);
  liveness.close();
  env.advance(10_000);
  expect(changes).toEqual([]);
  expect(env.timersPending).toBe(0);
});

test('nodes that detect a failure at the same time start with different probers', () => {
  const nodes = ['n1', 'n2', 'n3', 'n4', 'n5', 'n6'];
  const firstProbes = nodes.slice(0, 5).map((self) => {
    const peers = nodes.filter((node) => node !== self);
    const { pass, probes } = livenessWorld(peers, { self });
    pass(20_000, peers);
    pass(
      6_000,
      peers.filter((node) => node !== 'n6'),
    );
    return probes[0];
  });
  expect(firstProbes).toEqual([
    'n6 through n2,n3',
    'n6 through n3,n4',
    'n6 through n4,n5',
    'n6 through n5,n1',
    'n6 through n1,n2',
  ]);
});

test('remaining peers keep their state when a membership change alters who monitors them', () => {
  const names = Array.from({ length: 11 }, (_, i) => `n${i + 2}`);
  const few = names.slice(0, 6);
  const { liveness, board, changes, pass } = livenessWorld(few, { watchedMax: 4 });
  pass(5_000, few.slice(1));
  expect(liveness.watched.size).toBe(6);
  expect(liveness.state('n2')).toBe('failed');
  changes.length = 0;

  liveness.setPeers(names);
  expect(liveness.watched.size).toBe(4);
  expect(liveness.view().map(({ node }) => node)).toEqual(names);
  expect(few.map((node) => liveness.state(node))).toEqual(['failed', 'up', 'up', 'up', 'up', 'up']);
  liveness.setPeers(few.slice(1));
  expect(liveness.watched).toEqual(new Set(few.slice(1)));
  expect(few.map((node) => liveness.state(node))).toEqual(['failed', 'up', 'up', 'up', 'up', 'up']);
  expect(liveness.viewOf('n2')).toBeUndefined();
  expect(board.published).toEqual([]);
  expect(changes).toEqual([]);
  // The node checks peers that it didn't monitor before.
  pass(6_000, few.slice(2));
  expect(steps(changes)).toEqual(['n3 suspect', 'n3 failed']);
});

test('applies verdicts that arrived before their subject became a member', () => {
  const { liveness, board } = livenessWorld(['n2', 'n3', 'n4', 'n5'], { watchedMax: 2 });
  const hidden = Array.from({ length: 4 }, (_, i) => `n${i + 6}`);
  for (const node of hidden) {
    for (const by of ['n2', 'n3', 'n4', 'n5'])
      board.heard.push({ node, by, state: 'failed', incarnation: 0 });
  }
  liveness.setPeers(['n2', 'n3', 'n4', 'n5', ...hidden]);
  const unwatched = hidden.filter((node) => !liveness.watched.has(node));
  expect(unwatched.length).toBeGreaterThan(1);
  for (const node of unwatched) expect(liveness.state(node)).toBe('failed');
});
