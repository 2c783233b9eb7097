/** Bugs in replication between regions. */

import type { BrokenVersion } from './broken-version.ts';

const levels = 'src/core/consistency-level.ts';
const reads = 'src/coordinator/read-coordinator.ts';
const relay = 'src/coordinator/region-relay.ts';
const coordinator = 'src/coordinator/coordinator.ts';

const bugs: readonly Omit<BrokenVersion, 'profile'>[] = [
  {
    name: 'one-group-counts-all',
    bug: 'responses from other regions count toward a local level',
    repeats: 'quorums that do not intersect',
    patches: [
      {
        file: levels,
        was: 'groups.length === 1 && containsAll(groups[0] as ResponseGroup, order)',
        becomes: 'groups.length === 1',
      },
    ],
  },
  {
    name: 'forward-drops-region',
    bug: 'a forwarded write meets its local level in the region of the node that it was forwarded to',
    repeats: 'quorums that do not intersect',
    patches: [
      {
        file: 'src/coordinator/forwarded-write.ts',
        was: 'mapVersion, strength.region)',
        becomes: 'mapVersion, undefined)',
      },
    ],
  },
  {
    name: 'both-ignores-next-local-set',
    bug: 'in the joint phase, a local level ignores the new replicas',
    repeats: 'reconfiguration without a joint quorum',
    patches: [
      {
        file: levels,
        was: 'const sets = owners.flatMap(',
        becomes: 'const sets = owners.slice(0, isLocalLevel(strength) ? 1 : 2).flatMap(',
      },
    ],
  },
  {
    name: 'both-compares-own-region',
    bug: 'a new replica syncs only with the old replicas in its own region',
    repeats: 'Cassandra: a new data center needs a manual rebuild',
    patches: [
      {
        file: 'src/reconfiguration/rebalance/change-part.ts',
        was: 'const peers = new Set(due.flatMap(({ present }) => present));',
        becomes:
          'const peers = new Set(due.flatMap(({ present }) => present).filter((node) => layout.regionOf(node) === layout.region));',
      },
    ],
  },
  {
    name: 'members-swap-regions',
    bug: 'a node takes the regions of the members from its configuration instead of the cluster map',
    repeats: 'Cassandra: changing the data center of a node that has data',
    patches: [
      {
        file: 'src/node/stored-map.ts',
        was: 'requireRegion(map, layout.self, config.storage.path);',
        becomes: `const relabeled = map.present.members.map((member) => ({
            ...member,
            region: config.members.find(({ id }) => id === member.id)?.region ?? member.region,
          }));
          map = { ...map, present: { ...map.present, members: relabeled } };`,
      },
    ],
  },
  {
    name: 'no-copies-uses-any-region',
    bug: 'a region without copies uses the replicas of one other region as its local set',
    repeats: 'quorums that do not intersect',
    patches: [
      {
        file: levels,
        was: 'return local.length > 0 ? local : replicas;',
        becomes:
          'return local.length > 0 ? local : replicas.filter((node) => regionOf(node) === regionOf(replicas[0]));',
      },
    ],
  },
  {
    name: 'relay-uses-own-map',
    bug: "a relay accepts and forwards a write under its own cluster map instead of the coordinator's",
    repeats: 'a write that bypasses fencing',
    patches: [
      {
        file: 'src/peer-link/peer-calls.ts',
        was: 'relay: { reply:',
        becomes: 'relay: { unplaced: true, reply:',
      },
      {
        file: relay,
        was: 'const { mapVersion } = context;',
        becomes: 'const mapVersion = this.#deps.layout.serving;',
      },
    ],
  },
  {
    name: 'relay-answers-for-all',
    bug: 'a relay acknowledges a write for all replicas in its region as soon as one has it',
    repeats: 'acknowledging before replication',
    patches: [
      {
        file: relay,
        was: 'if (--silent === 0 || reliable >= wanted) resolve(relayed([...copies]));',
        becomes: 'resolve(relayed([own, ...neighbors.replicas.map((node) => ({ node, synced: sync }))]));',
      },
    ],
  },
  {
    name: 'relay-passes-received-bytes',
    bug: 'a relay forwards the record that it received instead of its merged record',
    repeats: 'Riak: deleted keys return from another cluster',
    patches: [
      {
        file: relay,
        was: 'const options = { sync: call.sync,',
        becomes: 'neighbors.received = copyBytes(call.record); const options = { sync: call.sync,',
      },
      {
        file: relay,
        was: 'const merged = records.newest(recordKey);',
        becomes: 'const merged = neighbors.received ?? records.newest(recordKey);',
      },
    ],
  },
  {
    name: 'restore-from-remote-only',
    bug: 'a corrupt record is restored without asking the other replicas in its region',
    repeats: 'Ganesan et al., FAST 2017',
    patches: [{ file: levels, was: 'return [...whole, ...regional].map(', becomes: 'return whole.map(' }],
  },
  {
    name: 'collect-by-local-set',
    bug: 'a tombstone is collected as soon as the replicas in its own region have it',
    repeats: 'Cassandra: deleted data returns after a long outage',
    patches: [
      {
        file: 'src/repair/tombstones/tombstone-policy.ts',
        was: 'others = replicas.filter((replica) => replica !== self.id);',
        becomes:
          'others = replicas.filter((replica) => replica !== self.id && this.#deps.layout.regionOf(replica) === self.region);',
      },
    ],
  },
  {
    name: 'empty-region-serves',
    bug: 'a store that starts empty serves reads before it has synced',
    repeats: 'Cassandra: a new data center serves reads before its rebuild',
    patches: [
      {
        file: 'src/repair/store-state.ts',
        was: "if (isEnforced && this.#emptyClasses.has(ownerClass)) return 'empty';",
        becomes: '',
      },
    ],
  },
  {
    name: 'barrier-before-hints',
    bug: 'the barrier does not wait for the hints that acknowledged writes',
    repeats: 'a failover that loses acknowledged writes',
    patches: [
      {
        file: 'src/repair/regions/barrier-steps.ts',
        was: 'if (job.needs.length === 0) return;',
        becomes: 'return;',
      },
    ],
  },
  {
    name: 'barrier-during-copy',
    bug: 'the barrier does not wait for a membership change to finish',
    repeats: 'a failover that loses acknowledged writes',
    caughtBy: 'test/simulation/scenarios/region-barrier.test.ts',
    patches: [
      {
        file: 'src/repair/regions/barrier.ts',
        was: 'if (layout.step !== undefined) {',
        becomes: 'if (false) {',
      },
    ],
  },
  {
    name: 'each-quorum-reads-here',
    bug: 'a node whose own replica is a majority of its region serves an EACH_QUORUM read alone',
    repeats: 'quorums that do not intersect',
    patches: [
      {
        file: reads,
        was: '!groups.every(({ nodes }) => nodes.includes(self))',
        becomes: '!groups.some(({ nodes }) => nodes.includes(self))',
      },
    ],
  },
  {
    name: 'local-read-skips-repair',
    bug: 'a LOCAL_QUORUM read responds before it has repaired its replicas',
    repeats: 'Attiya, Bar-Noy and Dolev without the write-back',
    patches: [
      {
        file: reads,
        was: 'blockingRepair: groups.some(',
        becomes: "blockingRepair: strength.level !== 'local-quorum' && groups.some(",
      },
    ],
  },
  {
    name: 'lag-from-comparison-end',
    bug: 'the lag counts from the end of an anti-entropy exchange instead of its start',
    repeats: 'DynamoDB: a lag metric that understates a stall',
    patches: [
      {
        file: 'src/repair/anti-entropy/anti-entropy.ts',
        was: 'await this.#prove(wanted, outcome, startedMs)',
        becomes: 'await this.#prove(wanted, outcome, clock.monotonicMs())',
      },
    ],
  },
  {
    name: 'hint-outside-residency',
    bug: 'a region without copies of a bucket keeps hints for it',
    repeats: 'CockroachDB issue 63617',
    patches: [
      {
        file: 'src/repair/core/hint.ts',
        was: 'if (layout.region === undefined) return true;',
        becomes: 'return true;',
      },
      { file: coordinator, was: 'groupBeyond(groups, region, regionOf) === undefined', becomes: 'true' },
      {
        file: coordinator,
        was: 'const isNear = (node: NodeId): boolean => placed.regionOf?.(node) === placed.region;',
        becomes: 'const isNear = () => true;',
      },
      {
        file: coordinator,
        was: 'if (regionOf === undefined || others === 0) alive += others;',
        becomes: 'if (true) alive += others;',
      },
    ],
  },
  {
    name: 'catch-up-needs-global-quorum',
    bug: 'a write at a local level first reads a quorum of all replicas',
    repeats: 'a local request that depends on another region',
    patches: [
      {
        file: 'src/coordinator/read-before-write.ts',
        was: 'isQuorum ? groups : requireLevel(quorumLevelOf(strength),',
        becomes: "requireLevel({ kind: 'level', level: 'quorum' },",
      },
    ],
  },
];

export const brokenRegions: readonly BrokenVersion[] = bugs.map((bug) => ({ ...bug, profile: 'regions' }));
