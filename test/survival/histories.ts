/** Runs the simulator's clients against linearizable keys on real nodes during faults, and checks each key's history. */

import { setTimeout as sleep } from 'node:timers/promises';
import { systemEnv } from '../../src/env/system-env.ts';
import { atLeast, atMost, type Campaign, type CampaignOptions, none, shown } from '../campaign/campaign.ts';
import { cuttableNetwork, startCluster } from '../campaign/campaign-cluster.ts';
import type { ChaosNetwork } from '../chaos/network.ts';
import { checkLinearizableKeys } from '../checkers/linearizable-keys.ts';
import { clusterId, type RealCluster } from '../support/clusters/real-cluster.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { Loops } from '../support/loops.ts';
import { WorkloadClient, type WorkloadClientDependencies } from '../workload/client.ts';
import { GrpcTransport } from '../workload/grpc-transport.ts';
import { HistoryRecorder } from '../workload/history-recorder.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { changeWeight, emptyDisk, isolated, killed, paused, suffer } from './node-faults.ts';

const clientsOfRace = 5;
const keysOfRace = 3;
const operationsOfKey = 200;
const racesAtOnce = 8;
const pauseMs = 5;
/** All processes share this machine's clock, and clients round to milliseconds. */
const clockErrorMs = 50;
const undecidedShareMax = 0.01;
const sentencesMax = 10;

export const histories: Campaign = {
  name: 'histories',
  describes:
    'clients race on linearizable keys during kills, pauses, network cuts, disk wipes and rebalancing; each history must be linearizable',
  defaults: { seconds: 3, keys: 1_000 },
  async run(options) {
    const { keys, rounds, seed, say } = options;
    await using network = await cuttableNetwork(options);
    await using cluster = await startCluster(options, { buckets: [linearizableBucket], network });
    const env = systemEnv();
    const recorder = new HistoryRecorder({ clock: env.clock, clusterId });
    const transports = cluster.nodes.map(({ id, address }) => new GrpcTransport({ node: id, address }, env));
    const random = new SeededRandom(seed);
    let races = 0;
    let roundsDone = 0;
    await using racing = new Loops(racesAtOnce, () => race(races++, random, { env, recorder, transports }));
    while (racing.isRunning && (races * keysOfRace < keys || roundsDone < rounds))
      await disturb(cluster, network, roundsDone++, options);
    await racing.stop();
    for (const transport of transports) transport.close();
    const attempts = recorder.keyAttempts;
    say(`checking ${attempts.length.toLocaleString('en')} operations`);
    const { violations, undecided } = checkLinearizableKeys(attempts, clockErrorMs);
    for (const { key, message } of violations.slice(0, sentencesMax)) say(`VIOLATION: ${key}: ${message}`);
    const applied = attempts.filter(({ outcome }) => outcome.kind === 'applied').length;
    return [
      shown('histories', races * keysOfRace),
      shown('operations', attempts.length),
      atLeast('writes that were applied', applied, attempts.length / 10),
      shown('rounds of all five faults', roundsDone),
      none('violations', violations.length),
      atMost(
        'histories with an inconclusive check',
        undecided,
        undecidedShareMax * races * keysOfRace,
        '',
        0,
      ),
    ];
  },
};

/** Runs a group of clients on a few keys that no other group uses. */
async function race(
  number: number,
  random: SeededRandom,
  dependencies: WorkloadClientDependencies,
): Promise<void> {
  const keys = Array.from({ length: keysOfRace }, (_, index) => ({
    bucket: linearizableBucket.name,
    key: `race-${number}/${index}`,
  }));
  const operations = (keysOfRace * operationsOfKey) / clientsOfRace;
  await Promise.all(
    Array.from({ length: clientsOfRace }, (_, index) => {
      const client = { name: `race-${number}-${index}`, seed: random.next(), profile: 'linearizer' } as const;
      return new WorkloadClient({ ...client, operations, pauseMs, keys }, dependencies).run();
    }),
  );
}

/** Injects one fault of each kind. Each round starts with a different node. */
async function disturb(
  cluster: RealCluster,
  network: ChaosNetwork,
  round: number,
  { nodes, seconds, say }: CampaignOptions,
): Promise<void> {
  let number = round % nodes;
  for (const fault of [killed, paused, isolated(cluster, network)]) {
    say(`${cluster.node(number).id}: ${fault.name}`);
    await suffer(cluster, cluster.node(number), fault, () => sleep(seconds * 1000));
    number = (number + 1) % nodes;
  }
  say(`${cluster.node(number).id}: disk wipe`);
  await emptyDisk(cluster, number);
  const weight = round % 2 === 0 ? 2 : 1;
  say(`${cluster.node(0).id}: changing the weight to ${weight}`);
  await changeWeight(cluster.node(0), weight);
}
