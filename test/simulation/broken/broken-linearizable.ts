/** Bugs of linearizable keys. Most of them leave out one rule that `test/model/consensus` breaks, too; here whole nodes do without it. */

import type { BrokenVersion } from './broken-version.ts';

const totals = 'src/core/linearizable/running-totals.ts';
const acceptor = 'src/core/linearizable/acceptor.ts';
const agreement = 'src/core/linearizable/key-agreement.ts';
const leadership = 'src/core/linearizable/leadership.ts';
const request = 'src/core/linearizable/key-request.ts';
const serve = 'src/core/linearizable/serve-request.ts';
const owner = 'src/linearizable/owner-client.ts';
const promises = 'src/storage/stores/promise-store.ts';
const reader = 'src/linearizable/quorum-read.ts';
const records = 'src/replica/linearizable-records.ts';
const voters = 'src/core/cluster-map/voting-stores.ts';

const bugs: readonly Omit<BrokenVersion, 'profile'>[] = [
  {
    name: 'lower-round-accepted',
    bug: 'an owner takes writes of leaders whose round it has promised to refuse',
    repeats: 'two leaders at a time, and the writes of the older one are lost',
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
    bug: 'an owner forgets in a crash which round it has promised',
    repeats: 'votes that are given before they are flushed',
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
    bug: 'an owner says that it has a write before its disk does',
    repeats: 'acknowledged before it is flushed',
    patches: [
      {
        file: owner,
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
    bug: 'a new leader starts from what its own store holds',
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
    bug: 'a leader shows a state that a majority may not hold',
    repeats: 'dirty reads: what was shown is gone after an election',
    patches: [
      { file: agreement, was: 'while (key.agreed < state.stamp) {', becomes: 'while (state.stamp < 0) {' },
    ],
  },
  {
    name: 'round-not-confirmed',
    bug: 'a leader answers reads without asking whether somebody has taken its place',
    repeats: 'stale reads of a leader that was replaced and does not know it',
    patches: [{ file: serve, was: 'if (!isConfirmed && how ===', becomes: 'if (nowMicros < 0 && how ===' }],
  },
  {
    name: 'newest-seen-is-read',
    bug: 'a read answers the newest record that it has seen, whoever holds it',
    repeats: 'a read that goes back after an undecided write',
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
    bug: 'a read hides an expired value by its own clock, and nobody writes that it is gone',
    repeats: 'replicas that disagree on what has expired',
    patches: [
      {
        file: 'src/linearizable/key-coordinator.ts',
        was: 'this.#mayHaveExpired(key, read.state)) return undefined;',
        becomes: 'this.#mayHaveExpired(key, read.state)) read.state = { ...read.state, value: undefined };',
      },
    ],
  },
  {
    name: 'two-writes-from-one-state',
    bug: 'two requests that wait for the owners start from the same state',
    repeats: 'a read-modify-write that is not one piece: lost updates',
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
    bug: 'an owner whose record has rotted says that the key was never written',
    repeats: 'acknowledged writes lost to one bad block',
    patches: [
      {
        file: records,
        was: "return { kind: 'damaged', damage: this.#corruptionOf(nameOf(recordKey)) };",
        becomes: "return { kind: 'absent' };",
      },
    ],
  },
  {
    name: 'lost-disk-votes',
    bug: 'a node with an empty disk votes at once, as if it had promised and acknowledged nothing',
    repeats: 'members of a consensus group that come back with an empty directory',
    patches: [
      { file: voters, was: 'if (known.next === store && isInSync(store))', becomes: 'if (isUsable)' },
    ],
  },
  {
    name: 'applied-requests-forgotten',
    bug: 'records do not remember which requests they come from, so a retry counts twice',
    repeats: 'clients that repeat a conditional write whose answer was lost',
    patches: [
      {
        file: request,
        was: 'requests: kept?.requests ?? state.requests,',
        becomes: 'requests: state.requests,',
      },
    ],
  },
  {
    name: 'old-total-counts-again',
    bug: 'a counter takes a running total that is older than the one it has',
    repeats: 'increments that are sent again: riak#415, and counters of Cassandra',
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
    bug: 'an update that is made with another one is answered before a majority has it',
    repeats: 'etcd#14370: an answer that does not wait for the log',
    patches: [
      {
        file: serve,
        was: 'if (isOver || (yield* settle(lead, key, made)) === undefined)',
        becomes: 'if (isOver)',
      },
    ],
  },
];

export const brokenLinearizable: readonly BrokenVersion[] = bugs.map((bug) => ({
  ...bug,
  profile: 'linearizable',
}));
