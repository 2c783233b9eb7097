/** Bugs in storage: early acknowledgments, lost writes, and errors that are treated as absent records. */

import type { BrokenVersion } from './broken-version.ts';

const commit = 'src/storage/engines/group-commit.ts';
const replica = 'src/replica/replica.ts';
const records = 'src/storage/stores/record-store.ts';
const pending = 'src/replica/pending-records.ts';
const identity = 'src/storage/stores/open-identity-store.ts';

export const brokenStorage: readonly BrokenVersion[] = [
  {
    name: 'full-replica-takes-copies',
    caughtBy: 'test/simulation/scenarios/disk-space.test.ts',
    bug: 'a full node rejects its clients, but keeps storing writes, hints and repairs from its peers',
    repeats: 'disk limits that cover client writes but not replication',
    patches: [{ file: replica, was: 'this.#deps.diskGuard.checkMerge(held?.record, merged);', becomes: ';' }],
  },
  {
    name: 'full-replica-acknowledges',
    caughtBy: 'test/simulation/scenarios/disk-space.test.ts',
    bug: 'a full replica acknowledges a write that it did not store',
    repeats: 'an ignored ENOSPC',
    patches: [
      {
        file: replica,
        was: 'this.#deps.diskGuard.checkMerge(held?.record, merged);',
        becomes:
          "if (this.#deps.diskGuard.isFull) return { outcome: { kind: 'merged', changed, synced: true }, stored: undefined };",
      },
    ],
  },
  {
    name: 'acknowledged-before-fsync',
    bug: 'batches are never fsynced, so a power failure loses acknowledged writes',
    repeats: 'etcd#14370; Redis-Raft',
    patches: [
      {
        file: commit,
        was: 'if (sync) batch.sync = true;',
        becomes: '',
      },
    ],
  },
  {
    name: 'group-commit-drops-its-tail',
    bug: 'a batch of several operations drops the last one, but acknowledges all of them',
    repeats: 'an off-by-one in the splitting of batches: etcd#14370',
    patches: [
      {
        file: commit,
        was: 'await this.#engine.write(operations, { sync, isRecorded });',
        becomes:
          'await this.#engine.write(operations.slice(0, Math.max(1, operations.length - 1)), { sync });',
      },
    ],
  },
  {
    name: 'failed-write-acknowledged',
    bug: 'a failed disk write is acknowledged, and the node keeps running',
    repeats: 'fsyncgate, PostgreSQL 2018: an fsync error that is reported once and forgotten',
    patches: [
      {
        file: commit,
        was: "this.#fail(engineError(cause, 'writing to', 'the store'), [batch]);\n        break;",
        becomes: 'done.resolve();\n        continue;',
      },
    ],
  },
  {
    name: 'read-and-decide-apart',
    bug: 'a write starts from the record on disk instead of the pending one, so two writes get the same dot',
    repeats: 'riak_kv#1046; a non-atomic read-modify-write',
    patches: [
      {
        file: replica,
        was: 'try {\n      const current = this.#pending.current(key.partition, key.recordKey);',
        becomes: 'try {\n      const current = this.#pending.stored(key.partition, key.recordKey);',
      },
    ],
  },
  {
    name: 'own-write-counted-before-it-is-stored',
    bug: 'the coordinating replica counts toward the consistency level before its write is on disk',
    repeats: 'etcd#14370: a response that does not wait for the log',
    patches: [
      {
        file: 'src/coordinator/replicated-write.ts',
        was: 'if (stored === undefined) this.#stored(this.#made);\n      else storing.add(stored, this);',
        becomes: 'this.#stored(this.#made);',
      },
    ],
  },
  {
    name: 'merge-acknowledged-before-stored',
    bug: 'a replica acknowledges a replicated write as soon as it is queued',
    repeats: 'etcd#14370: a response that does not wait for the log',
    patches: [
      {
        file: 'src/replica/placed-records.ts',
        was: 'return stored === undefined ? reply : { reply, after: stored };',
        becomes: 'return reply;',
      },
    ],
  },
  {
    name: 'deletion-drops-the-record',
    bug: 'a deleted record is removed without a tombstone, so a replica that missed the delete resurrects it',
    repeats: 'Riak delete_mode immediate; Cassandra with gc_grace_seconds 0: the doomstone',
    patches: [
      {
        file: pending,
        was: 'this.#changes.changed(place, bytesOf(current), bytes, options.sync);',
        becomes:
          'const dead = decodeRecord(bytes).versions.every((version) => version.value === undefined);\n    this.#changes.changed(place, bytesOf(current), dead ? undefined : bytes, options.sync);',
      },
      {
        file: pending,
        was: 'this.#records.write(place.partition, place.recordKey, bytes, options, before);',
        becomes:
          'dead ? this.#records.remove(place.partition, place.recordKey, options) : this.#records.write(place.partition, place.recordKey, bytes, options, before);',
      },
    ],
  },
  {
    name: 'epoch-lease-not-stored',
    bug: 'startup stores the previous epoch lease, so epochs are reused after a crash',
    repeats: 'riak_kv PR#1094: a counter lease used before it is flushed',
    patches: [
      {
        file: identity,
        was: '    ...putEpochs(deps.crc32, epochs),',
        becomes: '    ...putEpochs(deps.crc32, { ...epochs, lease: before.lease }),',
      },
    ],
  },
  {
    name: 'restored-copy-served',
    bug: 'a rolled-back data directory is served as if it were current',
    repeats: 'riak_kv#679: a backend restored from a backup; Cassandra commit logs of a snapshot',
    patches: [
      {
        file: identity,
        was: 'const copied = moved || former.setBack || hasForgotten;',
        becomes: 'const copied = false;',
      },
    ],
  },
  {
    name: 'buffered-dots-not-marked',
    caughtBy: 'src/replica/replica.test.ts',
    bug: 'a store does not record that it sent dots before fsyncing them, and reuses their actors after a power failure',
    repeats: 'riak_kv#679: after a crash, the same dot is assigned to another value',
    patches: [
      {
        file: replica,
        was: 'if (this.#areDotsMarked) return',
        becomes: 'return',
      },
    ],
  },
  {
    name: 'damaged-read-as-absent',
    caughtBy: 'src/storage/stores/record-store.test.ts',
    bug: 'a record that fails its checksum reads as absent',
    repeats: 'silent corruption, served and replicated; riak_kv#679: "an error is not notfound"',
    patches: [{ file: records, was: 'return corrupt;', becomes: 'return absent;' }],
  },
  {
    name: 'checksum-not-checked',
    bug: 'checksums are not verified',
    repeats: 'stores without checksums of their own: LMDB, LevelDB without verify_checksums',
    patches: [
      {
        file: 'src/storage/value-envelope.ts',
        was: 'return crc32(payload, crc32(engineKey)) === stored ? payload : undefined;',
        becomes: 'return payload;',
      },
      {
        file: 'src/core/causality/record-codec.ts',
        was: 'crc32 !== undefined &&',
        becomes: 'crc32 === null &&',
      },
    ],
  },
  {
    name: 'damage-replaced-by-a-write',
    caughtBy: 'src/replica/replica.test.ts',
    bug: 'a write overwrites a corrupt record, so the replica silently loses versions that it acknowledged',
    repeats: 'Cassandra: a corrupt table dropped and filled by new writes only',
    patches: [
      {
        file: replica,
        was: "if (current.kind === 'corrupt' && !options.restoreCorrupt)",
        becomes: 'if (!current)',
      },
      {
        file: replica,
        was: "if (current.kind === 'corrupt' && !options.forgetCorrupt)",
        becomes: 'if (!current)',
      },
    ],
  },
  {
    name: 'failed-disk-read-as-absent',
    caughtBy: 'src/storage/stores/record-store.test.ts',
    bug: 'a disk error reads as an absent record',
    repeats: 'riak_kv#679: "an I/O error on read is not notfound"',
    patches: [
      {
        file: records,
        was: 'if (this.#commit.failure !== undefined) throw this.#commit.failure;\n    const engineKey',
        becomes: 'if (this.#commit.failure !== undefined) return absent;\n    const engineKey',
      },
      {
        file: records,
        was: 'this.readFailures.failed();\n      throw error;',
        becomes: 'return absent;',
      },
    ],
  },
  {
    name: 'hint-dropped-before-confirmed',
    bug: 'a hint is removed when it is sent, whether or not its target has stored it',
    repeats: 'riak_kv#847, riak_core#154: fallback data that is never handed off',
    patches: [
      {
        file: 'src/repair/hints/hint-replay.ts',
        was: 'if (isUnsent) await this.#aboutToSend(target, hint);',
        becomes:
          'if (isUnsent) await this.#aboutToSend(target, hint);\n    await hints.remove(target, recordKey, hint.record);',
      },
    ],
  },
  {
    name: 'hint-not-synced',
    bug: 'a write at ANY is acknowledged before its hints are on disk',
    repeats: 'Cassandra: hints in memory count as stored',
    patches: [
      {
        file: 'src/repair/hints/hinted-write.ts',
        was: 'const outcomes = await Promise.all(targets.map((target) => this.#keep(target, key, bytes, unsent)));',
        becomes:
          "const added = targets.map((target) => this.#keep(target, key, bytes, unsent).catch(() => undefined));\n      const outcomes = added.map(() => ({ kind: 'stored' }));",
      },
    ],
  },
];
