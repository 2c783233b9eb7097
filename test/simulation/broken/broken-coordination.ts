/** Bugs in quorums, read repair, deadlines and reported outcomes. */

import type { BrokenVersion } from './broken-version.ts';

const readCore = 'src/coordinator/core/read-core.ts';
const writeCore = 'src/coordinator/core/write-core.ts';
const writes = 'src/coordinator/replicated-write.ts';
const startWindow = 'src/core/causality/start-window.ts';
const reads = 'src/coordinator/read-coordinator.ts';

export const brokenCoordination: readonly BrokenVersion[] = [
  {
    name: 'replica-counted-twice',
    bug: 'the coordinating replica receives its own write, and counts twice toward the quorum',
    repeats: 'quorums that count responses instead of replicas; riak_kv#1046',
    patches: [
      { file: writes, was: 'if (node === self) continue;', becomes: '' },
      {
        file: writeCore,
        was: 'if (bit === 0) return;\n    this.#ackedBits |= bit;',
        becomes: 'this.#ackedBits |= bit === 0 ? this.#silentBits & -this.#silentBits : bit;',
      },
    ],
  },
  {
    name: 'quorum-of-one-less',
    bug: 'a write is acknowledged one replica short of its consistency level',
    repeats: 'off-by-one majorities, so that two quorums do not overlap',
    patches: [
      {
        file: writeCore,
        was: 'if (this.#meets(group, heldBits & bits)) continue;',
        becomes: 'if (this.acked >= group.responses - 1 && this.acked > 0) continue;',
      },
    ],
  },
  {
    name: 'repair-after-the-answer',
    bug: 'a quorum read responds before it repairs the stale replicas',
    repeats: 'Cassandra without blocking read repair; scylladb#6299',
    patches: [
      {
        file: reads,
        was: 'responses >= quorumOf(nodes.length)',
        becomes: 'responses > quorumOf(nodes.length) * 2',
      },
    ],
  },
  {
    name: 'unknown-told-as-not-applied',
    bug: 'a write with too few acknowledgments is reported as not applied',
    repeats: 'scylladb#7258; Aerospike 3.99.0.3',
    patches: [
      {
        file: writeCore,
        was: "unmetLevel({ outcome: 'unknown', ...shortfall,",
        becomes: "unmetLevel({ outcome: 'not-applied', ...shortfall,",
      },
    ],
  },
  {
    name: 'begun-told-as-not-applied',
    bug: 'a write that was in progress at its deadline is reported as not applied',
    repeats: 'scylladb#7258: a definite failure after the point of no return',
    patches: [
      {
        file: writes,
        was: "const outcome = this.#state === 'waiting' ? 'not-applied' : 'unknown';",
        becomes: "const outcome = 'not-applied';",
      },
    ],
  },
  {
    name: 'forwarded-twice',
    bug: 'a write that was forwarded to an unresponsive replica is forwarded again to the next one',
    repeats:
      'riak_kv#1046; retry_put_coordinator_failure: a coordinator retries a write that may have been applied',
    patches: [
      {
        file: 'src/coordinator/forwarded-write.ts',
        was: 'if (!didNothing.has(response.reason)) {',
        becomes: 'if (didNothing.size === 0) {',
      },
    ],
  },
  {
    name: 'late-write-applied',
    bug: 'a node applies a write after its start deadline',
    repeats: "speculative executions in Cassandra's drivers, which can undo a later write",
    profile: 'slow-nodes',
    patches: [
      { file: startWindow, was: 'return startByMicros !== undefined &&', becomes: 'return false &&' },
      {
        file: 'src/core/causality/coordinated-write.ts',
        was: 'writtenAt > (intent.startByMicros ?? writtenAt)',
        becomes: 'false',
      },
    ],
  },
  {
    name: 'resend-trusts-the-clock',
    bug: 'a resend assumes that the start deadline of the earlier attempt has expired according to every clock',
    repeats: 'leases without fencing tokens',
    profile: 'slow-nodes',
    patches: [
      { file: startWindow, was: 'if (startAfterMicros === undefined) return true;', becomes: 'return true;' },
    ],
  },
  {
    name: 'fence-not-shared',
    bug: "a thawed node doesn't learn from its peers which attempts were abandoned",
    repeats: 'timeouts on a monotonic clock that stops while a virtual machine is paused',
    caughtBy: 'test/simulation/scenarios/late-writes.test.ts',
    patches: [
      { file: 'src/peer-link/call-frames.ts', was: 'fence: unlessZero(fence) }', becomes: '}' },
      { file: 'src/peer-link/call-frames.ts', was: 'fence: unlessZero(fence),', becomes: '' },
    ],
  },
  {
    name: 'slow-disk-acknowledged-early',
    bug: 'a coordinator that stops waiting for its slow disk still counts that disk',
    repeats: 'etcd#14370: a write is acknowledged before it is durable',
    profile: 'slow-nodes',
    patches: [{ file: writes, was: 'this.#isBypassing = true;', becomes: 'return this.#stored(made);' }],
  },
  {
    name: 'unmet-read-answered',
    bug: 'a read returns a partial result if its replicas time out or its coordinator was paused',
    repeats: 'etcd#20418; Aerospike: stale reads for 27 s after a pause',
    patches: [
      {
        file: readCore,
        was: "if (more === undefined) return { kind: 'unmet' };",
        becomes:
          "if (more === undefined && this.#responses.length > 0) return { kind: 'answer', record: this.#merge().record };\n      if (more === undefined) return { kind: 'unmet' };",
      },
    ],
  },
  {
    name: 'digests-not-compared',
    bug: 'a read returns the first record without comparing the digests of the other replicas',
    repeats: 'digest reads without the second round trip',
    patches: [
      {
        file: readCore,
        was: 'if (full || this.#hasRecord(digest) ||',
        becomes: 'if (full || this.#responses.some((other) => other.full) ||',
      },
    ],
  },
  {
    name: 'min-context-ignored',
    bug: 'a read does not wait for the state that its client has already seen',
    repeats: 'sessions without guarantees: monotonic reads and read-your-writes are lost at weak levels',
    patches: [
      {
        file: readCore,
        was: 'const { minContext } = this.#options;',
        becomes: 'const minContext = undefined;',
      },
    ],
  },
  {
    name: 'level-lowered-in-silence',
    bug: 'a failed read at QUORUM is silently retried at ONE',
    repeats: 'DowngradingConsistencyRetryPolicy of Cassandra drivers',
    patches: [
      {
        file: reads,
        was: 'const first = attempts.findIndex(',
        becomes:
          'attempts.push({ groups: [{ nodes: replicas, responses: 1 }], blockingRepair: false });\n    levels.push(strength);\n    const first = attempts.findIndex(',
      },
    ],
  },
];
