/** Runs the simulator's clients against linearizable keys on real nodes during faults, and checks each key's history. */

import { systemEnv } from '../../src/env/system-env.ts';
import { CHAOS_CLUSTER_ID } from '../chaos/chaos-cluster.ts';
import { checkLinearizableKeys } from '../checkers/linearizable-keys.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { WorkloadClient, type WorkloadClientDependencies } from '../workload/client.ts';
import { GrpcTransport } from '../workload/grpc-transport.ts';
import { HistoryRecorder } from '../workload/history-recorder.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { atLeast, atMost, type Campaign, type CampaignOptions, shown } from './campaign.ts';
import { changeWeight, emptyDisk, nodeFaults, startLinearizable, suffer } from './linearizable-cluster.ts';
import type { SurvivalCluster } from './survival-cluster.ts';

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
  defaults: { seconds: 3, keys: 1_000, rounds: 1 },
  async run(options) {
    const { nodes, engine, keys, rounds, seed, say } = options;
    await using cluster = await startLinearizable({ nodes, engine, cuttable: true });
    const env = systemEnv();
    const recorder = new HistoryRecorder({ clock: env.clock, clusterId: CHAOS_CLUSTER_ID });
    const transports = cluster.nodes.map(
      ({ id, host, ports }) => new GrpcTransport({ node: id, address: `${host}:${ports.client}` }, env),
    );
    const random = new SeededRandom(seed);
    let races = 0;
    let roundsDone = 0;
    let hasFailed = false;
    const isOver = (): boolean => hasFailed || (races * keysOfRace >= keys && roundsDone >= rounds);
    const raceInTurn = async (): Promise<void> => {
      while (!isOver()) await race(races++, random, { env, recorder, transports });
    };
    const disturbInTurn = async (): Promise<void> => {
      for (; !isOver(); roundsDone++) await disturb(cluster, roundsDone, options);
    };
    const ends = await Promise.allSettled(
      [disturbInTurn(), ...Array.from({ length: racesAtOnce }, raceInTurn)].map((task) =>
        task.catch((error: unknown) => {
          hasFailed = true;
          throw error;
        }),
      ),
    );
    for (const transport of transports) transport.close();
    for (const end of ends) if (end.status === 'rejected') throw end.reason;
    const attempts = recorder.keyAttempts;
    say(`checking ${attempts.length.toLocaleString('en')} operations`);
    const { violations, undecided } = checkLinearizableKeys(attempts, clockErrorMs);
    for (const { key, message } of violations.slice(0, sentencesMax)) say(`VIOLATION: ${key}: ${message}`);
    const applied = attempts.filter(({ outcome }) => outcome.kind === 'applied').length;
    return [
      shown('histories', races * keysOfRace),
      shown('operations', attempts.length),
      atLeast('writes that were applied', applied, attempts.length / 10, ''),
      shown('rounds of all five faults', roundsDone),
      atMost('violations', violations.length, 0, '', 0),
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
  cluster: SurvivalCluster,
  round: number,
  { nodes, seconds, say }: CampaignOptions,
): Promise<void> {
  let number = round % nodes;
  for (const fault of nodeFaults) {
    say(`${cluster.node(number).id}: ${fault}`);
    await suffer(cluster, { fault, number, ms: seconds * 1000 });
    number = (number + 1) % nodes;
  }
  say(`${cluster.node(number).id}: disk wipe`);
  await emptyDisk(cluster, number);
  const weight = round % 2 === 0 ? 2 : 1;
  say(`${cluster.node(0).id}: changing the weight to ${weight}`);
  await changeWeight(cluster.node(0), weight);
}
