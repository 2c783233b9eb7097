import { pino } from 'pino';
import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { ClusterTime } from '../core/causality/cluster-time.ts';
import { ClockLog } from './clock-log.ts';

function startNode() {
  const env = new FakeEnv();
  const lines: unknown[] = [];
  const log = pino({}, { write: (line) => lines.push(JSON.parse(line)) });
  const clusterTime = new ClusterTime(env.clock, 10_000_000);
  clusterTime.follow({ machines: new Set(['n2', 'n3']), isUp: () => true });
  const clockLog = new ClockLog({ env, log, clusterTime }, 10_000);
  const hear = (aheadMs: number, ...machines: readonly string[]): void => {
    const ownMicros = env.clock.wallMicros() - env.clock.monotonicMs() * 1_000;
    const peerMicros = ownMicros - aheadMs * 1_000;
    for (const machine of machines)
      clusterTime.heard(machine, { earliestMicros: peerMicros, latestMicros: peerMicros, ownMicros });
    clockLog.check();
  };
  return { env, lines, hear };
}

test('logs nothing while a starting node waits for its first heartbeat responses', () => {
  const { env, lines, hear } = startNode();
  hear(0);
  env.advance(1_000);
  hear(0);
  hear(0, 'n2');
  expect(lines).toEqual([]);
});

test('logs each change between a clock that is in doubt, overruled and correct only once', () => {
  const { env, lines, hear } = startNode();
  for (let count = 0; count < 3; count++) {
    hear(60_000, 'n2');
    env.advance(5_000);
  }
  for (const aheadMs of [60_000, 9_000, 11_000, 0, 9_000, -60_000]) hear(aheadMs, 'n2', 'n3');
  expect(lines).toMatchObject([
    { msg: expect.stringContaining('no majority') },
    { msg: expect.stringContaining('differs'), aheadMs: 60_000 },
    { msg: expect.stringContaining('agrees') },
    { msg: expect.stringContaining('differs'), aheadMs: -60_000 },
  ]);
});
