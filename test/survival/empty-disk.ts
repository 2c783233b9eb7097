/** A node with many linearizable keys loses its disk under load. Measures how soon it votes again. */

import { fill, plainLoad } from '../../bench/commands/load.ts';
import { startDriver } from '../../bench/load/driver.ts';
import { keyName } from '../../bench/load/request-template.ts';
import { epochMs } from '../../bench/measurement.ts';
import { atLeast, atMost, type Campaign, none, shown, speedTarget } from '../campaign/campaign.ts';
import { startCluster } from '../campaign/campaign-cluster.ts';
import { storedReplicas } from '../chaos/stored-replicas.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { emptyDisk } from './node-faults.ts';

const votesWithinSeconds = 60;
const operationsPerSecond = 500;
const completedPerSecondMin = 0.9 * operationsPerSecond;
/** A fraction of the keys that an average node stores. */
const copiedShareMin = 0.8;
const copies = 3;
const sampledKeys = 500;
const { valueBytes } = plainLoad;
const { name: bucket } = linearizableBucket;

export const emptiedDisk: Campaign = {
  name: 'empty-disk',
  describes:
    'a node with many linearizable keys restarts with an empty disk under load; it must vote again within 60 s',
  defaults: { seconds: votesWithinSeconds, keys: 1_000_000 },
  async run(options) {
    const { nodes, keys, seconds, say } = options;
    await using cluster = await startCluster(options, { buckets: [linearizableBucket] });
    const victim = cluster.node(0);
    const others = cluster.others(victim);
    await fill(
      { endpoints: cluster.nodes.map(({ address }) => address) },
      { target: 'kindred', keys, valueBytes, bucket },
    );
    say(`${keys.toLocaleString('en')} keys written; wiping the disk of ${victim.id}`);
    const driver = await startDriver({
      ...plainLoad,
      kind: 'load',
      target: 'kindred',
      endpoints: others.map(({ address }) => address),
      connections: others.length,
      bucket,
      keys,
      mix: { shares: { read: 1, update: 1 }, distribution: 'uniform' },
      arrivals: { kind: 'open', perSecond: operationsPerSecond, whenFull: 'shed' },
    });
    const fromMs = epochMs();
    const voting = emptyDisk(cluster, 0).then(async (ms) => ({
      ms,
      lacking: await countLacking(victim, keys),
    }));
    const [{ ms, lacking }, { operations, failures, shed }] = await Promise.all([
      voting,
      driver.run({ fromMs, untilMs: fromMs + seconds * 1000 }),
    ]);
    // Keys that the victim shares with the killed node have a majority only if the new store votes.
    const [killed, reader] = others as [RealNode, RealNode];
    say(`${victim.id} is voting; killing ${killed.id}`);
    await killed.kill('SIGKILL');
    const gone = await countGone(reader, keys);
    const copied = victim.members.reduce((sum, { id }) => sum + keysCopiedBy(id, victim.log), 0);
    return [
      atLeast('operations completed', operations, 1),
      speedTarget(atLeast('operations per second', operations / seconds, completedPerSecondMin)),
      shown('operations that failed', failures),
      shown('operations not sent because too many were in flight', shed),
      atLeast('keys copied in bulk', copied, (copiedShareMin * keys * copies) / nodes),
      speedTarget(atMost('time until the new store votes', ms / 1000, votesWithinSeconds, 's')),
      none('sampled keys missing from the new store when it votes', lacking),
      none('sampled keys lost after another node was killed', gone),
    ];
  },
};

function keysCopiedBy(id: string, log: string): number {
  const reports = log.matchAll(new RegExp(`"node":"${id}".*copied (\\d+) linearizable keys`, 'g'));
  return Number([...reports].at(-1)?.[1] ?? 0);
}

function sampleOf(keys: number): readonly string[] {
  const step = Math.ceil(keys / sampledKeys);
  return Array.from({ length: Math.floor(keys / step) }, (_, index) => keyName(valueBytes, index * step));
}

/** Uses Inspect, which doesn't trigger read repair. */
async function countLacking(owner: RealNode, keys: number): Promise<number> {
  let lacking = 0;
  for (const key of sampleOf(keys)) {
    const replicas = await storedReplicas(owner, { bucket, key });
    if (
      replicas.some(({ node, record }) => owner.members.some(({ id }) => id === node) && record === undefined)
    )
      lacking++;
  }
  return lacking;
}

/** Throws if a key of the sample cannot be read. */
async function countGone(node: RealNode, keys: number): Promise<number> {
  let gone = 0;
  for (const name of sampleOf(keys)) {
    const { versions } = await retryingClient(node).get({ key: { bucket, key: Buffer.from(name) } });
    if (versions.length === 0) gone++;
  }
  return gone;
}
