/** Bugs in linearizable keys. Most omit a rule that `test/model/consensus` also breaks, but here the bug runs in complete nodes. */

import type { BrokenVersion } from './broken-version.ts';

const totals = 'src/core/linearizable/running-totals.ts';
const acceptor = 'src/replica/core/acceptor.ts';
const agreement = 'src/linearizable/core/key-agreement.ts';
const leadership = 'src/linearizable/core/leadership.ts';
const request = 'src/linearizable/core/key-request.ts';
const serve = 'src/linearizable/core/serve-request.ts';
const client = 'src/linearizable/acceptor-client.ts';
const promises = 'src/storage/stores/promise-store.ts';
const reader = 'src/linearizable/quorum-read.ts';
const records = 'src/replica/linearizable-records.ts';
const sweep = 'src/transaction/quota-sweep.ts';
const voters = 'src/core/cluster-map/voting-stores.ts';

const bugs: readonly BrokenVersion[] = [
  {
    name: 'rejected-retry-is-adopted',
    bug: "A retry's condition is false, but a later leader adopts the first attempt from a minority.",
    repeats: 'Release 0.7.0',
    caughtBy: 'test/simulation/scenarios/rejected-retries.test.ts',
    patches: [
      {
        file: 'src/linearizable/core/recall.ts',
        was: 'if (isEnough(shown) || isOutranked()) return true;',
        becomes: 'return true;',
      },
    ],
  },
  {
    name: 'lower-round-accepted',
    bug: 'an acceptor accepts writes with a ballot that it has promised to reject',
    repeats: 'two simultaneous leaders, where the writes of the older one are lost',
    patches: [
      {
        file: acceptor,
        was: 'if (round < least && !isReader)',
        becomes: "if (round < least && !isReader && call.kind !== 'write')",
      },
    ],
  },
  {
    name: 'promise-only-in-memory',
    bug: 'an acceptor forgets its promised ballot in a crash',
    repeats: 'votes that are sent before they are flushed',
    patches: [
      {
        file: promises,
        was: "const storing = commit.write({ kind: 'put', key, value }, { sync: true });",
        becomes: 'const storing = Promise.resolve(value).then(() => undefined);',
      },
    ],
  },
  {
    name: 'agreed-before-fsync',
    bug: 'an acceptor acknowledges a write before it is on disk',
    repeats: 'writes that are acknowledged before they are flushed',
    patches: [
      {
        file: client,
        was: 'if (queued.stored === undefined) done(queued.outcome);',
        becomes: 'if (queued !== undefined) done(queued.outcome);',
      },
      {
        file: records,
        was: 'return { outcome: response, stored: both(promises.storing(key), stored) };',
        becomes: 'return { outcome: response, stored: undefined };',
      },
    ],
  },
  {
    name: 'owners-not-asked',
    bug: 'a new leader starts from its own store without querying the acceptors',
    repeats: 'stale reads and lost writes after an election',
    patches: [
      {
        file: leadership,
        was: 'const latest = own !== undefined && roundOf(own.stamp) === this.round ? own : undefined;',
        becomes: 'const latest = own;',
      },
    ],
  },
  {
    name: 'shown-before-agreed',
    bug: 'a leader exposes a state that a majority may not have',
    repeats: 'dirty reads: a returned value disappears after an election',
    patches: [
      {
        file: agreement,
        was: 'while (key.committed < state.stamp) {',
        becomes: 'key.committed = Math.max(key.committed, state.stamp); while (state.stamp < 0) {',
      },
    ],
  },
  {
    name: 'round-not-confirmed',
    bug: 'a leader serves reads without confirming that it is still the leader',
    repeats: 'stale reads from a deposed leader',
    patches: [{ file: serve, was: 'if (!isConfirmed && how ===', becomes: 'if (nowMicros < 0 && how ===' }],
  },
  {
    name: 'newest-seen-is-read',
    bug: 'a read returns the newest record that it saw, even if no majority has it',
    repeats: 'reads that go backward after an undecided write',
    caughtBy: 'test/simulation/scenarios/linearizable.test.ts',
    patches: [
      {
        file: reader,
        was: 'resolve(found && isEnough ? { state: found, acked: count } : undefined);',
        becomes: 'resolve(found && { state: found, acked: count });',
      },
    ],
  },
  {
    name: 'expired-for-the-reader-alone',
    bug: 'a read hides an expired value based on its own clock, without committing the expiration',
    repeats: 'replicas that disagree on what has expired',
    patches: [
      {
        file: 'src/linearizable/key-coordinator.ts',
        was: 'this.needsLeader(key, read.state)) return undefined;',
        becomes: `this.needsLeader(key, read.state)) {
          if (dependsOnOtherKey(read.state)) return undefined;
          read.state = { ...read.state, value: undefined };
        }`,
      },
    ],
  },
  {
    name: 'two-writes-from-one-state',
    bug: 'two requests that are waiting for the acceptors start from the same state',
    repeats: 'non-atomic read-modify-write: lost updates',
    patches: [
      {
        file: agreement,
        was: 'if (shown === undefined || key.latest !== undefined) return shown && key.latest;',
        becomes: 'if (shown === undefined) return undefined;',
      },
    ],
  },
  {
    name: 'damage-taken-for-absence',
    bug: 'an acceptor with a corrupt record reports that the key was never written',
    repeats: 'acknowledged writes lost to one bad block',
    patches: [
      {
        file: records,
        was: "return { kind: 'corrupt', corruptionId: this.#corruptionOf(nameOf(recordKey)) };",
        becomes: "return { kind: 'absent' };",
      },
    ],
  },
  {
    name: 'lost-disk-votes',
    caughtBy: 'src/core/cluster-map/voting-stores.test.ts',
    bug: 'a node with an empty disk votes immediately, as if it had made no promises or acknowledgments',
    repeats: 'members of a consensus group that come back with an empty directory',
    patches: [
      { file: voters, was: 'if (known.next === store && isInSync(store))', becomes: 'if (isUsable)' },
    ],
  },
  {
    name: 'applied-requests-forgotten',
    bug: 'records do not remember their request IDs, so a retry is applied twice',
    repeats: 'clients that retry a conditional write after a lost response',
    patches: [
      {
        file: request,
        was: 'requests: kept?.requests ?? state.requests,',
        becomes: 'requests: state.requests,',
      },
    ],
  },
  {
    name: 'revision-matches-missing-key',
    bug: 'an absent key matches every revision that is greater than its own',
    repeats: 'a fencing token that is checked against the wrong key',
    patches: [
      {
        file: request,
        was: 'return condition.revision === revision;',
        becomes:
          'return value === undefined ? condition.revision >= revision : condition.revision === revision;',
      },
    ],
  },
  {
    name: 'ended-lease-fills-quota',
    caughtBy: 'test/simulation/scenarios/storage-quota.test.ts',
    bug: 'the keys of an ended lease count toward a storage quota until a client reads them',
    repeats: 'deleted data that keeps a store over its quota until it is compacted',
    patches: [{ file: sweep, was: 'if (partitions.length === 0) continue;', becomes: 'continue;' }],
  },
  {
    name: 'old-total-counts-again',
    bug: 'a counter accepts a running total that is older than the stored one',
    repeats: 'retried increments: riak#415, and Cassandra counters',
    patches: [
      {
        file: totals,
        was: "if (sequence <= known) return { kind: 'counted-before' };",
        becomes: "if (sequence === known) return { kind: 'counted-before' };",
      },
    ],
  },
  {
    name: 'answered-when-taken-along',
    caughtBy: 'src/linearizable/core/combined-requests.test.ts',
    bug: 'an update that is batched with another is acknowledged before a majority has it',
    repeats: 'etcd#14370: a response that does not wait for the log',
    patches: [
      {
        file: serve,
        was: 'if (isOver || (yield* settle(lead, key, made)) === undefined)',
        becomes: 'if (isOver)',
      },
    ],
  },
  {
    name: 'keepalive-moves-waiter-back',
    bug: "A lock's waiter goes to the end of the queue whenever its node confirms that it is still waiting.",
    repeats: 'Release 0.6.0, whose locks had no order',
    profile: 'locks',
    patches: [
      {
        file: 'src/key-value/core/lock-queue.ts',
        was: 'const calledMs =',
        becomes: 'if (node !== undefined) this.#places.delete(id); const calledMs =',
      },
    ],
  },
];

export const brokenLinearizable: readonly BrokenVersion[] = bugs.map((bug) => ({
  profile: 'linearizable',
  ...bug,
}));
