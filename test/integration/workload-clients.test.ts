/** Runs the simulator's workload clients against real processes while a node crashes and restarts. */

import { expect, test } from 'vitest';
import { systemEnv } from '../../src/env/system-env.ts';
import { ErrorReason } from '../../src/gen/kindred/v1/types.ts';
import type { Attempt } from '../checkers/history.ts';
import type { ClientProfile } from '../simulation/plan/seed-plan.ts';
import { RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { WorkloadClient } from '../workload/client.ts';
import { finalReads } from '../workload/final-reads.ts';
import { GrpcTransport } from '../workload/grpc-transport.ts';
import { HistoryRecorder } from '../workload/history-recorder.ts';
import { workloadBuckets } from '../workload/workload-buckets.ts';

const profiles: readonly ClientProfile[] = ['mixed', 'session', 'retrier', 'streamer', 'batcher'];
const keys = ['default', 'lww', 'short-lived'].map((bucket) => ({ bucket, key: 'k' }));

test('clients keep working while a node crashes and restarts, and record the outcome of every operation', {
  tags: 'slow',
}, async () => {
  const flags = ['--set', `buckets=${JSON.stringify(workloadBuckets)}`];
  await using cluster = await RealCluster.start({ flags });
  const env = systemEnv();
  const recorder = new HistoryRecorder({ clock: env.clock, clusterId: 'test' });
  const transports = cluster.nodes.map(
    ({ id, ports }) => new GrpcTransport({ node: id, address: `127.0.0.1:${ports.client}` }, env),
  );
  const clients = profiles.map((profile, index) => {
    const operations = Number.POSITIVE_INFINITY;
    const plan = { name: profile, seed: index + 1, operations, profile, pauseMs: 10, keys };
    return new WorkloadClient(plan, { env, recorder, transports });
  });
  const running = Promise.all(clients.map((client) => client.run()));
  const everyoneHasDone = async (further: number): Promise<void> => {
    const goals = clients.map((client) => client.operations + further);
    await until(async () => clients.every((client, index) => client.operations >= (goals[index] as number)));
  };
  const victim = cluster.nodes[1] as RealNode;
  const succeededThroughVictim = async (afterId: number): Promise<boolean> =>
    recorder
      .keys()
      .flatMap((key) => key.attempts)
      .some(({ node, id, outcome }) => node === victim.id && id > afterId && outcome.kind === 'done');
  await everyoneHasDone(40);
  await until(() => succeededThroughVictim(0));
  const outcomes = (): readonly Attempt['outcome'][] => {
    const attempts = recorder.keys().flatMap((key) => key.attempts);
    return attempts.filter(({ kind }) => kind === 'write').map(({ outcome }) => outcome);
  };
  // Repeat until a kill interrupts a write and leaves its outcome unknown.
  let restartedAt: number;
  do {
    await victim.kill('SIGKILL');
    await everyoneHasDone(15);
    restartedAt = recorder.attempts;
    victim.start();
    await cluster.ready();
    await everyoneHasDone(15);
  } while (!outcomes().some((outcome) => outcome.kind === 'unknown' && outcome.reason === undefined));
  await until(() => succeededThroughVictim(restartedAt));
  // The server's error details must arrive too. Some writes deliberately use the context of another key.
  const contextInvalid = ErrorReason.ERROR_REASON_CONTEXT_INVALID;
  await until(async () =>
    outcomes().some((outcome) => outcome.kind === 'not-applied' && outcome.reason === contextInvalid),
  );
  for (const client of clients) client.stop();
  await running;
  expect(recorder.underWay).toBe(0);
  expect(await finalReads(keys, { env, recorder, transports }, { withinMs: 120_000 })).toEqual([]);
  for (const transport of transports) transport.close();

  const attempts = recorder.keys().flatMap((key) => key.attempts);
  const done = attempts.filter(({ outcome }) => outcome.kind === 'done');
  expect(done.length / attempts.length).toBeGreaterThan(0.5);
});
