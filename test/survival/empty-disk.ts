/** A node with many linearizable keys loses its disk while clients write. How long do the others have to decide without it? */

import { startDriver } from '../../bench/driver.ts';
import { fill, plainLoad } from '../../bench/load.ts';
import { epochMs } from '../../bench/measurement.ts';
import { keyName } from '../../bench/request-template.ts';
import type { RealNode } from '../support/real-cluster.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { atLeast, atMost, type Campaign } from './campaign.ts';
import { emptyDisk, startLinearizable } from './linearizable-cluster.ts';
import { waitFor } from './survival-cluster.ts';

const votesWithinSeconds = 60;
const operationsPerSecond = 500;
const sampledKeys = 500;
const readWithinMs = 60_000;
const { valueBytes } = plainLoad;
const { name: bucket } = linearizableBucket;

export const emptiedDisk: Campaign = {
  name: 'empty-disk',
  describes:
    'a node with many linearizable keys starts with an empty disk under load: it votes again within 60 s',
  defaults: { seconds: votesWithinSeconds, keys: 1_000_000, rounds: 1 },
  async run({ nodes, engine, keys, seconds, say }) {
    await using cluster = await startLinearizable({ nodes, engine });
    const victim = cluster.node(0);
    const others = cluster.others(victim);
    await fill({ endpoints: cluster.nodes.map(endpointOf) }, { target: 'kindred', keys, valueBytes, bucket });
    say(`${keys.toLocaleString('en')} keys written; ${victim.id} loses its disk`);
    const driver = await startDriver({
      ...plainLoad,
      kind: 'load',
      target: 'kindred',
      endpoints: others.map(endpointOf),
      connections: others.length,
      bucket,
      keys,
      mix: { shares: { read: 1, update: 1 }, distribution: 'uniform' },
      arrivals: { kind: 'open', perSecond: operationsPerSecond, whenFull: 'shed' },
    });
    const fromMs = epochMs();
    const [tookMs, { operations }] = await Promise.all([
      emptyDisk(cluster, 0),
      driver.run({ fromMs, untilMs: fromMs + seconds * 1000 }),
    ]);
    // Keys that these two own now have a majority only if the new store votes.
    const [killed, reader] = others as [RealNode, RealNode];
    say(`${victim.id} votes; ${killed.id} is killed`);
    await killed.kill('SIGKILL');
    const gone = await countGone(reader, keys);
    return [
      atLeast('operations that were answered meanwhile', operations, 1, ''),
      atMost('time until the new store votes', tookMs / 1000, votesWithinSeconds, 's'),
      atMost('sampled keys that are gone after another node was killed', gone, 0, '', 0),
    ];
  },
};

function endpointOf({ host, ports }: RealNode): string {
  return `${host}:${ports.client}`;
}

/** Throws if a key of the sample cannot be read. */
async function countGone({ keyValue }: RealNode, keys: number): Promise<number> {
  let gone = 0;
  for (let number = 0; number < keys; number += Math.ceil(keys / sampledKeys)) {
    const key = { bucket, key: Buffer.from(keyName(valueBytes, number)) };
    await waitFor(`key ${number} is read`, readWithinMs, async () => {
      const { versions } = await keyValue.get({ key });
      if (versions.length === 0) gone++;
      return true;
    });
  }
  return gone;
}
