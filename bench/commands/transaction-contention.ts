/** The rows of `bench transactions` in which transfers compete for a few accounts. Every call has a timeout of 5 seconds. */

import { join } from 'node:path';
import { Wan } from '../../src/dev/wan.ts';
import { RealCluster } from '../../test/support/clusters/real-cluster.ts';
import { settled } from '../../test/support/clusters/settled.ts';
import { installOrThrow } from '../real-clients/install.ts';
import { type Job, LoadProgram, uniformJob } from '../real-clients/load-program.ts';
import { clusterOf, nodeOptions } from '../regions/testbed.ts';
import { whole } from '../report/format.ts';
import { atLeast, atMost, withEtcd } from '../report/results.ts';
import { alternating, ratioOf } from '../report/rounds.ts';
import type { Scorecard } from '../report/scorecard.ts';
import type { Session } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startEtcd } from '../targets/cluster-etcd.ts';

interface Context {
  readonly session: Session;
  readonly card: Scorecard;
  readonly cluster: Cluster;
  readonly rounds: number;
  readonly quick?: boolean;
}

const bucket = 'linearizable';
const manyCallers = 2_000;
const roundTripMs = 150;
const noEtcd = 'etcd is not on the PATH; bench/README.md says how to get it';

export async function contention({ session, card, cluster, rounds, quick }: Context): Promise<void> {
  const etcdCluster = await session.cluster('etcd');
  if (etcdCluster === undefined) throw new Error(noEtcd);
  const command = await installOrThrow('go');
  // A run must outlast the timeout, because throughput can collapse only once calls start to time out.
  const seconds = quick === true ? 8 : 15;
  const measure = async (store: 'kindred' | 'etcd', target: Cluster) => {
    using program = new LoadProgram(command, store, target);
    await program.run(transfers(session, { accounts: 1_000, callers: 16, seconds: seconds / 2 }));
    const [many, one] = await alternating([manyCallers, 1], rounds, async (callers) => {
      const job = transfers(session, {
        accounts: 2,
        callers,
        seconds: callers === 1 ? seconds / 3 : seconds,
      });
      const { endedMs } = await program.timeline(job);
      // The calls that are still waiting at the end would dilute the rate.
      const inTime = endedMs?.['transfer']?.filter((ms) => ms <= job.seconds * 1000) ?? [];
      return { perSecond: inTime.length / job.seconds };
    });
    return ratioOf('perSecond', many, one);
  };
  const what = `transfers between two accounts: ${whole(manyCallers)} callers / one caller`;
  const kindred = await measure('kindred', cluster);
  card.add(withEtcd(atLeast(what, kindred.value, 1, kindred.detail), await measure('etcd', etcdCluster)));
}

/** Each region has one node. The callers reach every node without a delay, as if each were in its node's region. */
export async function regions({ session, card, quick }: Context): Promise<void> {
  if (session.versions.etcd === undefined) throw new Error(noEtcd);
  const command = await installOrThrow('go');
  const measure = async (store: 'kindred' | 'etcd', target: Cluster) => {
    using program = new LoadProgram(command, store, target);
    // The first transfers enable transactions and elect the leaders.
    await program.run(transfers(session, { accounts: 1_000, callers: 32, seconds: 10 }), 0);
    const job = transfers(session, { accounts: 10, callers: 8, seconds: quick === true ? 15 : 60 });
    const { calls, failures, firstError, perSecond, p50Ms, p99Ms } = await program.run(job, 0);
    const times = `${perSecond.toFixed(1)} per second, median ${whole(p50Ms)} ms, p99 ${whole(p99Ms)} ms`;
    return { value: failures, detail: `of ${whole(calls + failures)}; ${times} ${firstError}`.trimEnd() };
  };
  const measureKindred = async () => {
    await using cluster = await RealCluster.start({
      ...nodeOptions(session, 'three-regions'),
      regions: { eu: 1, us: 1, ap: 1 },
      roundTripMs,
      buckets: [
        {
          name: bucket,
          conflict_policy: 'linearizable',
          copies: { eu: 1, us: 1, ap: 1 },
          leader_region: 'eu',
        },
      ],
    });
    await settled(cluster.nodes);
    return await measure('kindred', clusterOf(cluster.nodes, cluster.nodes));
  };
  const { value, detail } = await measureKindred();
  const [name, wan] = ['etcd-regions', new Wan(['near', 'far'], roundTripMs)];
  try {
    const directory = join(session.directory, name);
    const peerProxy = (port: number): Promise<number> => wan.proxy('near', 'far', port);
    const etcd = await measure('etcd', await session.own(name, () => startEtcd({ directory, peerProxy })));
    card.add(
      withEtcd(atMost('transfers between ten accounts in three regions: failures', value, 0, detail), etcd),
    );
  } finally {
    await session.stop(name);
    await wan.close();
  }
}

function transfers(
  { directory }: Session,
  { accounts, callers, seconds }: Pick<Job, 'callers' | 'seconds'> & { readonly accounts: number },
): Job {
  // One second's worth of drawn keys is plenty, and drawing more would stall the proxies.
  const job = uniformJob(directory, { bucket, keys: accounts, seconds: 1 });
  return { ...job, operations: ['transfer'], callers, seconds };
}
