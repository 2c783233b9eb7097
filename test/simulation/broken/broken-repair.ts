/** Bugs in Merkle trees, anti-entropy, failure detection, hinted handoff and tombstones. */

import { lawsNotAsserted } from './broken-causality.ts';
import type { BrokenVersion } from './broken-version.ts';

const trees = 'src/repair/anti-entropy/replica-trees.ts';
const suspicion = 'src/membership/core/peer-suspicion.ts';
const tombstone = 'src/repair/core/tombstone.ts';
const liveness = 'src/membership/liveness/liveness.ts';

const storeStates = 'test/simulation/scenarios/store-states.test.ts';

export const brokenRepair: readonly BrokenVersion[] = [
  {
    name: 'partial-exchange-counts',
    caughtBy: 'src/repair/anti-entropy/partial-exchange.test.ts',
    bug: 'an exchange that skipped partitions without trees counts as proof that the replicas are in sync',
    repeats: 'repairs that report success for ranges that they skipped',
    patches: [
      {
        file: 'src/repair/anti-entropy/exchange-run.ts',
        was: "if (this.#unbuilt !== undefined) return { kind: 'not-ready', where: this.#unbuilt };",
        becomes: '',
      },
    ],
  },
  {
    name: 'tree-hash-unstable',
    bug: 'the hash of a record depends on when it was written, so the trees of identical replicas never match',
    repeats: 'Riak before 2.2: object hash version 0, which depended on the order of siblings',
    patches: [
      {
        file: trees,
        was: 'const element = elementHash(token, hash64(after));',
        becomes:
          'const digest = hash64(after);\n      const element = elementHash(token, { high: digest.high, low: (digest.low ^ this.#polls) >>> 0 });',
      },
    ],
  },
  {
    name: 'tree-not-told-of-merges',
    bug: 'a replaced record stays in the Merkle tree',
    repeats: 'riak_kv#1178: hashtrees that miss updates until they are rebuilt',
    patches: [
      {
        file: trees,
        was: "const element = elementHash(token, before === 'corrupt' ? corruptDigest : hash64(before));",
        becomes:
          "if (after !== undefined) return;\n      const element = elementHash(token, before === 'corrupt' ? corruptDigest : hash64(before));",
      },
    ],
  },
  {
    name: 'stale-tree-after-crash',
    bug: 'the stored Merkle tree is not invalidated by a write, so a crash restores the stale tree',
    repeats: 'riak_kv#1258: hashtrees that were not marked as open, and trusted after a crash',
    patches: [
      {
        file: trees,
        was: 'if (held.stored) this.#forget(held);\n    held.changedAt = this.#polls;',
        becomes: 'held.stored = false;\n    held.changedAt = this.#polls;',
      },
    ],
  },
  {
    name: 'repair-overwrites',
    bug: 'anti-entropy overwrites one record with the other instead of merging them',
    repeats: 'repair by copying: Cassandra with equal timestamps; rsync between replicas',
    patches: [
      lawsNotAsserted,
      {
        file: 'src/repair/anti-entropy/key-repair.ts',
        was: "if (theirs.kind === 'found') {\n    const merged",
        becomes: "if (theirs.kind === 'found' && before.kind === 'absent') {\n    const merged",
      },
      {
        file: 'src/replica/placed-records.ts',
        was: 'records.queueMerge(call.key, call.record, options)',
        becomes:
          'records.queueMerge(call.key, call.record, { ...options, overwrites: call.origin === Origin.ORIGIN_ANTI_ENTROPY })',
      },
      {
        file: 'src/replica/replica.ts',
        was: '? held.record\n        : receiveRecord(',
        becomes: '? held.record\n        : options.overwrites ? incoming : receiveRecord(',
      },
    ],
  },
  {
    name: 'phi-fed-by-gossip',
    bug: 'gossip about a node counts as its heartbeat, which keeps dead nodes alive',
    repeats: 'CASSANDRA-3927 and others: gossip about a node counted as its heartbeat',
    patches: [
      {
        file: liveness,
        was: 'deps.board.onNews((nodes) => this.#act(',
        becomes:
          'deps.board.onNews((nodes) => { for (const node of nodes) if (this.#detector.watched.has(node)) this.#act(this.#detector.answered(node, true, this.#nowMs)); });\n    deps.board.onNews((nodes) => this.#act(',
      },
    ],
  },
  {
    name: 'failed-without-probes',
    bug: 'a node is marked FAILED as soon as one peer cannot reach it, without indirect probes',
    repeats: 'memberlist before Lifeguard: one slow or partitioned member gets healthy ones declared dead',
    patches: [
      {
        file: suspicion,
        was: 'if (probe === undefined) return this.#startProbe(nowMs, context);',
        becomes:
          'if (probe === undefined) {\n      this.#startProbe(nowMs, context);\n      return this.#fail(nowMs, timeoutFactor);\n    }',
      },
    ],
  },
  {
    name: 'damage-repaired-from-one-copy',
    caughtBy: 'src/repair/anti-entropy/exchange-run.test.ts',
    bug: 'anti-entropy replaces a corrupt record with the copy from one peer, ignoring the other replicas',
    repeats: 'scrubbers that copy from the first good replica',
    patches: [
      {
        file: 'src/repair/anti-entropy/key-repair.ts',
        was: "if (theirs.kind === 'corrupt' || before.kind === 'corrupt') return { kind: 'corrupt' };",
        becomes: "if (theirs.kind === 'corrupt') return { kind: 'corrupt' };",
      },
      {
        file: 'src/repair/anti-entropy/key-repair.ts',
        was: 'restoreCorrupt: false, unread: true,',
        becomes: 'restoreCorrupt: true, unread: true,',
      },
    ],
  },
  {
    name: 'tombstone-collected-early',
    bug: 'a tombstone is removed once it is old enough, even if some replicas do not have it',
    repeats: 'Cassandra without repair within gc_grace_seconds; Riak with delete_mode as a time',
    profile: 'long-absence',
    patches: [
      {
        file: tombstone,
        was: 'if (!isAged(death, rules) || !isBefore(times.arrivedAtMs, beforeMs)) return false;',
        becomes: 'if (!isAged(death, rules) || times.arrivedAtMs === undefined) return false;',
      },
      {
        file: 'src/repair/tombstones/tombstone-collection.ts',
        was: 'return confirmedBeforeMs === undefined || arrivedAtMs < confirmedBeforeMs;',
        becomes: 'return true;',
      },
    ],
  },
  {
    name: 'grace-by-the-wall-clock',
    bug: 'the age of a tombstone is measured by the wall clock, so a forward jump ends the grace period',
    repeats: 'gc_grace_seconds in Cassandra after a clock change',
    profile: 'clock-steps',
    patches: [
      {
        file: 'src/repair/build-repair.ts',
        was: 'const runningMs = (): number => identity.running.now();',
        becomes: 'const runningMs = (): number => node.env.clock.wallMicros() / 1_000;',
      },
      {
        file: 'src/repair/build-repair.ts',
        was: 'runningMs: () => store.identity.running.now(),',
        becomes: 'runningMs: () => env.clock.wallMicros() / 1_000,',
      },
    ],
  },
  {
    name: 'expiry-by-the-hybrid-clock',
    bug: 'garbage collection compares expiration times with the hybrid clock, which stays ahead after the wall clock is corrected',
    repeats: 'earlier releases of Kindred',
    caughtBy: 'test/simulation/scenarios/wrong-clocks.test.ts',
    patches: [
      {
        file: 'src/repair/build-repair.ts',
        was: 'const clusterMicros = (): number => node.clusterTime.nowMicros();',
        becomes: 'const clusterMicros = (): number => node.clock.now;',
      },
      { file: tombstone, was: 'if (death.expiresAtMicros > rules.steadyMicros) return false;', becomes: '' },
    ],
  },
  {
    name: 'aged-answered-as-absent',
    bug: 'a read treats an old tombstone as absent, although a replica that was down never received it',
    repeats: 'purging at read time: read repair spreads a deleted value that one replica still has',
    patches: [
      {
        file: 'src/repair/tombstones/tombstone-policy.ts',
        was: 'isCollectable(death, this.#times(place, digest64(record)), rules) &&\n      !this.#isKnownElsewhere(place, record)',
        becomes: 'true',
      },
    ],
  },
  {
    name: 'fence-missing',
    bug: 'a store that was rolled back to before a deletion is trusted after the tombstone was collected',
    repeats: 'Cassandra: a node that returns after gc_grace_seconds resurrects deleted data',
    caughtBy: 'test/simulation/scenarios/recovery.test.ts',
    patches: [
      {
        file: 'src/membership/store-guard.ts',
        was: 'const reason = exchangeLog.checkHandshake(nodeId(peer.nodeId), peer);',
        becomes: 'const reason = void exchangeLog.checkHandshake(nodeId(peer.nodeId), peer);',
      },
    ],
  },
  {
    name: 'outdated-hint-taken',
    caughtBy: 'src/repair/core/hint.test.ts',
    bug: 'a replica merges a hint that is older than the tombstones that it has collected',
    repeats: 'Cassandra: hints that outlive gc_grace_seconds',
    patches: [
      {
        file: 'src/repair/core/hint.ts',
        was: '(receiverMark < collectedMark &&',
        becomes: '(receiverMark < 0 &&',
      },
    ],
  },
  {
    name: 'comparison-not-settled',
    bug: 'the peer ends an anti-entropy exchange without flushing the repairs, so a power failure undoes them',
    repeats: 'etcd#14370: a response that does not wait for the log',
    patches: [
      { file: 'src/repair/anti-entropy/exchange-calls.ts', was: 'await store.flush();', becomes: '' },
      // Saving the watermark also syncs the log, which would hide the bug.
      {
        file: 'src/repair/anti-entropy/exchange-calls.ts',
        was: 'await identity.saveHighWater(identity.highWaterMicros + 1);',
        becomes: '',
      },
      {
        file: 'src/repair/anti-entropy/exchange-peer.ts',
        was: 'sync: true, receiverMark: 0',
        becomes: 'sync: false, receiverMark: 0',
      },
      {
        file: 'src/repair/anti-entropy/exchange-peer.ts',
        was: "if (!reply.value.synced) return { kind: 'failed', why: 'rejected', message: 'a merge was not synced' };",
        becomes: '',
      },
    ],
  },
  {
    name: 'fallback-never-handed-on',
    bug: 'a fallback node never replays its hints',
    repeats: 'riak_core#154: fallback data that is never handed off',
    patches: [
      {
        file: 'src/repair/hints/hint-replay.ts',
        was: 'const replicas = this.#receiversOf(hint.recordKey);',
        becomes:
          'if (hint.counted && !hint.madeHere) continue;\n        const replicas = this.#receiversOf(hint.recordKey);',
      },
    ],
  },
  {
    name: 'hint-age-reset-on-merge',
    bug: 'merging into a hint resets its age, so lookups search in the wrong place',
    repeats: 'hints keyed by time: CASSANDRA-6440 and others',
    patches: [
      {
        file: 'src/storage/stores/hint-store.ts',
        was: 'keptAtMicros: older.keptAtMicros,\n      receiverMark: older.receiverMark,',
        becomes: 'keptAtMicros: this.#env.clock.wallMicros(),\n      receiverMark: how.receiverMark,',
      },
    ],
  },
  {
    name: 'hint-marked-by-its-newest-part',
    caughtBy: 'src/storage/stores/hint-store.test.ts',
    bug: 'a merged hint takes the watermark of its newer part, so its target accepts a hint that it should reject',
    repeats: 'a maximum where a minimum is needed',
    patches: [
      {
        file: 'src/storage/stores/hint-store.ts',
        was: 'receiverMark: older.receiverMark,',
        becomes: 'receiverMark: how.receiverMark,',
      },
    ],
  },
  {
    name: 'get-trusts-rebuilding-store',
    bug: 'a quorum read counts a partition that is rebuilding',
    repeats: 'replicas that rejoin a quorum with amnesia',
    caughtBy: storeStates,
    patches: [
      { file: 'src/coordinator/read-run.ts', was: "response.state === 'rebuilding'", becomes: 'false' },
    ],
  },
  {
    name: 'one-exchange-completes-store',
    bug: 'a new store counts as complete once it has synced with any replica',
    repeats: 'replicas that rejoin a quorum with amnesia',
    caughtBy: storeStates,
    patches: [
      {
        file: 'src/repair/store-state.ts',
        was: 'unsynced.length === 0',
        becomes: 'unsynced.length < Math.max(1, others.length)',
      },
    ],
  },
  {
    name: 'reply-omits-state',
    bug: 'a replica tells only its own node that a partition is rebuilding',
    repeats: 'replicas that rejoin a quorum with amnesia',
    caughtBy: storeStates,
    patches: [
      {
        file: 'src/peer-link/state-fields.ts',
        was: '{ state: StateNumber.PARTITION_STATE_REBUILDING }',
        becomes: '{}',
      },
    ],
  },
  {
    name: 'watch-trusts-rebuilding-store',
    bug: 'a watch reports that it is synced after an exchange with a partition that is rebuilding',
    repeats: 'replicas that rejoin a quorum with amnesia',
    caughtBy: storeStates,
    patches: [
      { file: 'src/watch/core/synced-peers.ts', was: 'holders, reliable)', becomes: 'holders, holders)' },
    ],
  },
  {
    name: 'ready-before-rebuilt',
    bug: 'the health checks pass while a new store still needs a replica that is up',
    repeats: 'a rolling restart that outruns the recovery of its nodes',
    caughtBy: storeStates,
    patches: [
      {
        file: 'src/repair/store-state.ts',
        was: 'isUp(peer) ? !this.#hasCaughtUpWith(peer)',
        becomes: 'isUp(peer) ? false',
      },
    ],
  },
];
