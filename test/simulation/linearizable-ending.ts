import { ClientCalls } from '../workload/client-calls.ts';
import type { HistoryRecorder } from '../workload/history-recorder.ts';
import { readKey } from '../workload/profiles/linearizable-profile.ts';
import type { EventOwner } from './kernel/scheduler.ts';
import type { SimulatedEnv } from './kernel/simulated-env.ts';
import { type KeyName, pathOf } from './plan/seed-plan.ts';
import type { VirtualTime } from './virtual-time.ts';
import type { Cluster } from './world/cluster.ts';
import type { World } from './world/world.ts';

export interface LinearizableEndingDependencies {
  readonly keys: readonly KeyName[];
  readonly cluster: Cluster;
  readonly recorder: HistoryRecorder;
  readonly env: SimulatedEnv;
  readonly owner: EventOwner;
  readonly time: VirtualTime;
  readonly randomFor: World['randomFor'];
}

const readWithinMs = 15_000;
/** The time in which anti-entropy must sync the replicas. */
const levelWithinMs = 60_000;

/** Checks that, after the faults, every node can read every linearizable key and all replicas converge. */
export async function endLinearizable(dependencies: LinearizableEndingDependencies): Promise<void> {
  const { keys, cluster, recorder, env, owner, time, randomFor } = dependencies;
  if (keys.length === 0) return;
  const name = 'last reader';
  const transports = cluster.connections(name, owner);
  const calls = new ClientCalls(
    { name, keys, operations: 0 },
    { env, recorder, transports, random: randomFor(name) },
  );
  for (const known of calls.keys) {
    const { bucket, key } = known.name;
    for (const transport of transports) {
      let isRead = false;
      const read = async (): Promise<void> => {
        while (!isRead) isRead = await readKey(calls, known, transport);
      };
      void read();
      const what = `${transport.node} reads ${pathOf(known.name)}`;
      await time.until(() => isRead, time.nowMs + readWithinMs, what);
    }
    const areEqual = (): boolean =>
      new Set(cluster.observed(bucket, key).replicas.map(({ record }) => record)).size === 1;
    const what = `all replicas of ${pathOf(known.name)} converge`;
    await time.until(areEqual, time.nowMs + levelWithinMs, what);
  }
}
