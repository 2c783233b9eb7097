/** Bugs in membership changes under client load. Each omits one rule of the protocol. */

import type { BrokenVersion } from './broken-version.ts';

const map = 'src/core/cluster-map/cluster-map.ts';
const steps = 'src/reconfiguration/core/change-steps.ts';
const part = 'src/reconfiguration/rebalance/change-part.ts';
const repeats =
  'moving ownership without consensus: Riak handoff, Cassandra bootstraps before CASSANDRA-2434';

export const brokenReconfiguration: readonly BrokenVersion[] = [
  {
    name: 'next-owners-at-once',
    bug: 'nodes switch to the new placement immediately, and copy the data afterward',
    repeats,
    profile: 'churn',
    patches: [
      {
        file: map,
        was: "if (step === 'copy') return { ...settled, learners: added };",
        becomes:
          "if (step === 'copy') return { replicas: other, groups: [other], coordinatingReplicas: other, learners: noNodes };",
      },
    ],
  },
  {
    name: 'both-asks-present-only',
    bug: 'in the joint phase, reads and writes use only the old replicas',
    repeats,
    profile: 'churn',
    patches: [
      {
        file: map,
        was: 'groups: [present, other], coordinatingReplicas',
        becomes: 'groups: [present], coordinatingReplicas',
      },
    ],
  },
  {
    name: 'both-asks-next-only',
    bug: 'in the joint phase, reads and writes use only the new replicas',
    repeats,
    profile: 'churn',
    patches: [
      {
        file: map,
        was: 'groups: [present, other], coordinatingReplicas',
        becomes: 'groups: [other], coordinatingReplicas',
      },
    ],
  },
  {
    name: 'change-waits-for-nobody',
    bug: 'the new replicas take over before they have finished anti-entropy',
    repeats,
    profile: 'churn',
    patches: [
      {
        file: steps,
        was: "if (waits.length > 0) return { kind: 'wait', for: waits };",
        becomes: "if (waits.length > 0 && step === 'cleanup') return { kind: 'wait', for: waits };",
      },
    ],
  },
  {
    name: 'next-owners-never-compare',
    bug: 'a new replica counts as in sync without any anti-entropy exchange',
    repeats,
    profile: 'churn',
    patches: [
      {
        file: part,
        was: 'const end = await antiEntropy.compare({ ...options, peer, replication: ownerClass, keys, copiesToLack });',
        becomes: "const end = { kind: 'equal' } as ExchangeOutcome;",
      },
    ],
  },
  {
    name: 'map-not-stored',
    bug: 'a node uses a new cluster map before storing it, and reverts to an older one after a crash',
    repeats: 'etcd#14370: state that is used before it is flushed',
    profile: 'churn',
    patches: [
      {
        file: 'src/reconfiguration/cluster-map/map-keeper.ts',
        was: 'await identity.saveClusterMap(encodeMap(map));',
        becomes: 'if (map.number % 2 === 0) await identity.saveClusterMap(encodeMap(map));',
      },
    ],
  },
  {
    name: 'nothing-dropped',
    bug: 'former replicas keep the partitions that they have transferred',
    repeats: 'Cassandra without nodetool cleanup: deleted data reappears when ownership returns',
    profile: 'shrink',
    patches: [{ file: part, was: 'await unownedRecords.drop(signal);', becomes: '' }],
  },
  {
    name: 'early-comparisons-count',
    bug: 'the switch counts anti-entropy exchanges from the copy phase, although clients have written since',
    repeats,
    profile: 'churn',
    patches: [{ file: part, was: 'this.#compared = new Set();', becomes: '' }],
  },
  {
    name: 'lost-member-waited-for',
    bug: 'a change that replaces a lost node waits for anti-entropy with that node',
    repeats: 'found by this simulator',
    profile: 'replace',
    patches: [
      { file: part, was: 'for (const node of [self, ...this.#lost])', becomes: 'for (const node of [self])' },
    ],
  },
  {
    name: 'full-replica-always-stays-behind',
    caughtBy: 'test/simulation/scenarios/full-disk-changes.test.ts',
    bug: 'a lower replication factor takes effect although only departing replicas hold the writes that a full replica lacks',
    repeats: 'Cassandra: lowering a replication factor without a repair',
    patches: [
      {
        file: 'src/reconfiguration/core/full-replicas.ts',
        was: 'if (departing.length === 0) return [];',
        becomes: 'return [];',
      },
    ],
  },
  {
    name: 'departing-node-abandons-hints',
    caughtBy: 'test/simulation/scenarios/full-disk-changes.test.ts',
    bug: 'a node leaves with the hints that full replicas have no space for',
    repeats: 'Cassandra: a decommissioned node loses its hints',
    patches: [
      {
        file: 'src/repair/core/hint.ts',
        was: "if (confirmed.length < quorumOf(replicas.length)) return 'wait';",
        becomes: '',
      },
    ],
  },
  {
    name: 'removed-node-not-told',
    caughtBy: 'test/simulation/world/network-acceptance.test.ts',
    bug: 'a node that missed its removal keeps running indefinitely',
    repeats: 'found by this simulator',
    profile: 'churn',
    patches: [
      {
        file: 'src/peer-link/peer-link.ts',
        was: 'if (peer !== undefined) this.#noteMapVersion(peer.mapNumber);',
        becomes: '',
      },
    ],
  },
  {
    name: 'handed-over-in-memory',
    caughtBy: 'src/coordinator/changing-layout.test.ts',
    bug: 'a write at sync-one is durable only on a node that is no longer a replica of the key',
    repeats: 'found by this simulator',
    profile: 'shrink',
    patches: [
      {
        file: 'src/coordinator/replicated-write.ts',
        was: 'const sync = syncedOnly || (this.#sync && !replicas.includes(self));',
        becomes: 'const sync = syncedOnly;',
      },
    ],
  },
  {
    name: 'shards-placed-as-machines',
    bug: 'placement treats every shard as a machine, so only zones keep the replicas apart',
    repeats: 'replicas on one host: Elasticsearch without cluster.routing.allocation.same_shard.host',
    profile: 'machines',
    patches: [
      {
        file: 'src/core/layout/placement.ts',
        was: 'byMachine(layout.members.toSorted(byRingName))',
        becomes:
          'byMachine(layout.members.map((each) => ({ ...each, machine: undefined, ringName: each.id })).sort(byRingName))',
      },
    ],
  },
  {
    name: 'shards-vote-as-machines',
    bug: 'several shards of one machine are voters, so the loss of that machine can block every change',
    repeats: 'a majority in one failure domain: ZooKeeper ensembles on one host',
    profile: 'machines',
    patches: [
      {
        file: 'src/core/cluster-map/voters.ts',
        was: 'const machines = byMachine(members);',
        becomes: 'const machines = members.map((member) => [member]);',
      },
    ],
  },
];
