/** Bugs of changing the members while clients work: one rule of the protocol left out at a time. */

import type { BrokenVersion } from './broken-version.ts';

const map = 'src/core/cluster-map/cluster-map.ts';
const steps = 'src/core/cluster-map/change-steps.ts';
const part = 'src/reconfiguration/rebalance/change-part.ts';
const repeats =
  'moving ownership without agreement: Riak hand-off, Cassandra bootstraps before CASSANDRA-2434';

export const brokenReconfiguration: readonly BrokenVersion[] = [
  {
    name: 'next-owners-at-once',
    bug: 'nodes place keys by the next arrangement at once, and copy afterwards',
    repeats,
    profile: 'churn',
    patches: [
      {
        file: map,
        was: "if (step === 'copy') return { ...settled, learners: added };",
        becomes:
          "if (step === 'copy') return { homes: other, groups: [other], coordinatingReplicas: other, learners: nobody };",
      },
    ],
  },
  {
    name: 'both-asks-present-only',
    bug: 'while both sets of owners decide, reads and writes ask the present one only',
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
    bug: 'while both sets of owners decide, reads and writes ask the next one only',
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
    bug: 'the next owners decide alone before they have finished their comparisons',
    repeats,
    profile: 'churn',
    patches: [
      {
        file: steps,
        was: "if (waits.length > 0) return { kind: 'wait', for: waits };",
        becomes: "if (waits.length > 0 && step === 'tidy') return { kind: 'wait', for: waits };",
      },
    ],
  },
  {
    name: 'next-owners-never-compare',
    bug: 'a next owner counts as filled without a single comparison',
    repeats,
    profile: 'churn',
    patches: [
      {
        file: part,
        was: 'const end = await antiEntropy.compare({ ...options, peer, replication: ownerClass, keys });',
        becomes: "const end: ExchangeEnd = { kind: 'equal' };",
      },
    ],
  },
  {
    name: 'map-not-stored',
    bug: 'a node serves by a new map that is not on its disk: after a crash it has an older one',
    repeats: 'etcd#14370: state that is used before it is flushed',
    profile: 'churn',
    patches: [
      {
        file: 'src/reconfiguration/cluster-map/map-keeper.ts',
        was: 'await identity.saveClusterMap(encodeMap(map), formatOfMap(map));',
        becomes: 'if (map.number % 2 === 0) await identity.saveClusterMap(encodeMap(map), formatOfMap(map));',
      },
    ],
  },
  {
    name: 'nothing-dropped',
    bug: 'former owners keep what they have handed over',
    repeats: 'Cassandra without nodetool cleanup: what was deleted meanwhile comes back with the ownership',
    profile: 'shrink',
    patches: [{ file: part, was: 'await unownedRecords.drop(signal);', becomes: '' }],
  },
  {
    name: 'early-comparisons-count',
    bug: 'the switch counts comparisons that ended while the next owners copied, though clients have written since',
    repeats,
    profile: 'churn',
    patches: [{ file: part, was: 'this.#compared = new Set();', becomes: '' }],
  },
  {
    name: 'lost-member-waited-for',
    bug: 'a change that replaces a lost node waits for comparisons with it',
    repeats: 'found by this simulator',
    profile: 'replace',
    patches: [
      { file: part, was: 'for (const node of [self, ...this.#lost])', becomes: 'for (const node of [self])' },
    ],
  },
  {
    name: 'removed-node-not-told',
    bug: 'a node that missed its removal runs on for ever',
    repeats: 'found by this simulator',
    profile: 'churn',
    patches: [
      {
        file: 'src/peer-link/peer-link.ts',
        was: 'const peer = reply?.self;',
        becomes: 'const peer = undefined;',
      },
    ],
  },
  {
    name: 'handed-over-in-memory',
    bug: 'a write at sync-one is on stable storage only on a node that owns the key no more',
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
];
