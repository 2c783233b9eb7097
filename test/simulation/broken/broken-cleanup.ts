/** Bugs in durable epochs, in the pace of tombstone collection, and in the progress that a node stores. */

import type { BrokenVersion } from './broken-version.ts';

const write = 'src/coordinator/replicated-write.ts';
const replica = 'src/replica/replica.ts';
const identity = 'src/storage/stores/open-identity-store.ts';
const closing = 'src/repair/epoch-closing.ts';
const exchanges = 'src/repair/anti-entropy/exchange-log.ts';
const collection = 'src/repair/tombstones/tombstone-collection.ts';
const pace = 'src/repair/core/collection-pace.ts';

const paceTest = 'test/simulation/scenarios/tombstone-pace.test.ts';
const crashLoop = 'test/simulation/scenarios/crash-loop.test.ts';
const heldWrites = 'src/replica/held-writes.test.ts';
const identityTest = 'src/storage/stores/identity-store.test.ts';
const closingTest = 'src/repair/epoch-closing.test.ts';
const exchangesTest = 'src/repair/anti-entropy/exchange-log.test.ts';

const reusedDots = 'riak_kv#679: a replica forgets its own writes, and counts from an earlier number';
const earlyPruning = 'vector clocks pruned by length: an old entry is forgotten while a replica is behind';
const earlyCollection = 'Cassandra: tombstones are purged before all replicas have been repaired';

export const brokenCleanup: readonly BrokenVersion[] = [
  {
    name: 'durable-write-sent-early',
    bug: 'a write of a durable epoch is replicated before it is on disk, so a crash lets the replica reuse its dot',
    repeats: reusedDots,
    caughtBy: crashLoop,
    patches: [{ file: write, was: '!replayed && !this.#isHeld', becomes: '!replayed' }],
  },
  {
    name: 'durable-write-bypasses-the-disk',
    bug: 'a write of a durable epoch stops waiting for a slow disk',
    repeats: reusedDots,
    caughtBy: crashLoop,
    patches: [{ file: write, was: 'isFast || this.#isHeld', becomes: 'isFast' }],
  },
  {
    name: 'durable-write-not-synced',
    bug: 'a buffered write of a durable epoch is replicated without an fsync',
    repeats: reusedDots,
    caughtBy: heldWrites,
    patches: [{ file: replica, was: 'isHeld ? fsynced : options', becomes: 'options' }],
  },
  {
    name: 'durable-epoch-left-early',
    bug: 'a peer sees a later epoch while a crash can still take the key back to its durable one',
    repeats: earlyPruning,
    caughtBy: heldWrites,
    patches: [{ file: 'src/replica/held-writes.ts', was: 'this.#leaving.add(name);', becomes: '' }],
  },
  {
    name: 'durable-epoch-outlives-its-tombstone',
    bug: 'a crash that undoes the removal of a tombstone takes the key back to an earlier epoch',
    repeats: earlyPruning,
    caughtBy: heldWrites,
    patches: [{ file: replica, was: 'isSettled ? withoutDurableEpochs(own) : own', becomes: 'own' }],
  },
  {
    name: 'lost-durable-writes-unnoticed',
    bug: 'a replica continues a durable epoch although a peer has shown that it lost writes of that epoch',
    repeats: reusedDots,
    caughtBy: heldWrites,
    patches: [{ file: 'src/core/causality/clocks.ts', was: ' || isDurable(theirs, own)', becomes: '' }],
  },
  {
    name: 'durable-write-not-recorded',
    bug: 'the loss of a write of a durable epoch can pass for a torn log, after which the replica continues the epoch',
    repeats: reusedDots,
    caughtBy: heldWrites,
    patches: [{ file: 'src/storage/engines/group-commit.ts', was: 'batch.isRecorded = true;', becomes: ';' }],
  },
  {
    name: 'torn-log-ends-durable-epochs',
    bug: 'each torn log adds an entry to the clock of a busy key, until the key rejects writes',
    repeats: 'vector clocks that grow with every crash',
    caughtBy: crashLoop,
    patches: [
      {
        file: identity,
        was: 'floor: previous.epochs.lease }',
        becomes:
          'floor: previous.epochs.lease, ...(deps.engine.tailDropped && { durableFloor: previous.epochs.lease }) }',
      },
    ],
  },
  {
    name: 'durable-epoch-survives-a-rollback',
    bug: 'a replica continues its durable epochs after an earlier release has written to them',
    repeats: reusedDots,
    caughtBy: identityTest,
    patches: [
      {
        file: 'src/storage/stores/identity-format.ts',
        was: 'equalBytes(entry, durableEntry(durableFloor, epochs))',
        becomes: 'true',
      },
    ],
  },
  {
    name: 'proof-stored-before-its-records',
    bug: 'the proof for compaction survives a power failure that loses the records it relies on',
    repeats: earlyPruning,
    caughtBy: closingTest,
    patches: [{ file: closing, was: 'await flush();', becomes: '' }],
  },
  {
    name: 'proof-returns-after-a-restart',
    bug: 'a restart brings back the proof for compaction that a corrupt record had voided',
    repeats: earlyPruning,
    caughtBy: closingTest,
    patches: [{ file: closing, was: 'if (this.#isStored)', becomes: 'if (false)' }],
  },
  {
    name: 'proof-used-by-a-copy',
    bug: 'a copied store relies on the proof for compaction that the original has made',
    repeats: earlyPruning,
    caughtBy: closingTest,
    patches: [{ file: closing, was: 'isOwn ? stored.history : undefined', becomes: 'stored?.history' }],
  },
  {
    name: 'exchanges-survive-a-missed-change',
    bug: 'a node that crashes just after storing a new placement keeps the exchanges of the old one',
    repeats: earlyCollection,
    caughtBy: exchangesTest,
    patches: [
      {
        file: exchanges,
        was: 'isKnown ? (JSON.parse(stored) as Coverage)',
        becomes: 'isKnown ? { ...JSON.parse(stored), owners: ownersOf(layout.map) }',
      },
    ],
  },
  {
    name: 'bucket-age-forgotten',
    bug: 'after a restart, exchanges from before a bucket was created count for its records',
    repeats: earlyCollection,
    caughtBy: exchangesTest,
    patches: [
      {
        file: exchanges,
        was: 'JSON.stringify(coverage)',
        becomes: 'JSON.stringify({ ...coverage, bucketsSinceMs: [] })',
      },
    ],
  },
  {
    name: 'tombstones-collected-one-by-one',
    bug: 'each linearizable tombstone waits for the round trips of the one before it',
    repeats: 'earlier releases of Kindred',
    caughtBy: paceTest,
    patches: [
      { file: collection, was: 'const burstEntries = 32;', becomes: 'const burstEntries = 1;' },
      { file: collection, was: 'isBusy ||= admission.requests > 0;', becomes: 'await bursts.at(-1);' },
    ],
  },
  {
    name: 'deletes-earn-no-credit',
    bug: 'a busy node throttles collection below the rate at which its clients create tombstones',
    repeats: 'Cassandra: compaction that is throttled below the write rate',
    caughtBy: paceTest,
    patches: [{ file: pace, was: 'const creditPerTombstone = 4;', becomes: 'const creditPerTombstone = 0;' }],
  },
  {
    name: 'collection-never-yields',
    bug: 'a backlog of tombstones is collected at full speed while clients are active',
    repeats: 'etcd: compaction of a large backlog stalls requests',
    caughtBy: paceTest,
    patches: [{ file: pace, was: 'const busyShare = 1 / 32;', becomes: 'const busyShare = 1;' }],
  },
  {
    name: 'restart-postpones-collection',
    bug: 'the first pass always waits for a whole interval, so a node that restarts often never collects',
    repeats: 'earlier releases of Kindred',
    caughtBy: paceTest,
    patches: [{ file: collection, was: ' - (runningMs() % this.#passMs)', becomes: '' }],
  },
  {
    name: 'new-bucket-discards-exchanges',
    bug: 'a new bucket starts the wait for tombstone collection over',
    repeats: 'earlier releases of Kindred, after a restart',
    caughtBy: paceTest,
    patches: [{ file: exchanges, was: 'this.followMap(true)', becomes: 'this.followMap(false)' }],
  },
];
