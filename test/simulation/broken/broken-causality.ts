/** Bugs in dots, vector clocks and merges (core/causality). */

import type { BrokenVersion, Patch } from './broken-version.ts';

const clocks = 'src/core/causality/clocks.ts';
const codec = 'src/core/causality/record-codec.ts';
const record = 'src/core/causality/record.ts';
const write = 'src/core/causality/coordinated-write.ts';
const history = 'src/core/causality/request-history.ts';
const requests = 'src/core/causality/request-memory.ts';

/** Derives the replica ID from the node's name instead of choosing it randomly, so a new disk is mistaken for the old one. */
const nodeIsReplica: Patch = {
  file: 'src/storage/stores/open-identity-store.ts',
  was: '...newId(deps.env),',
  becomes:
    '...newId({ random: { id53: () => [...options.nodeId].reduce((id, letter) => id * 31 + (letter.codePointAt(0) ?? 0), 7) } }),',
};

/** Lets a replica store an illegal record, so that the checkers have to find the bug. */
export const lawsNotAsserted: Patch = {
  file: 'src/replica/replica.ts',
  was: "assertRecordLaws(record, 'record' in current ? current.record.clock : emptyClock);",
  becomes: '',
};

export const brokenCausality: readonly BrokenVersion[] = [
  {
    name: 'dots-reused-after-forgetting',
    bug: 'the node is the actor, and continues each counter from its stored record, or from 1 if the record is lost',
    repeats: 'riak_kv#679: vnode ids kept apart from the data',
    patches: [
      nodeIsReplica,
      {
        file: clocks,
        was: 'return { replica: own.replica, epoch: own.nextEpoch() };',
        becomes: 'return mine ?? { replica: own.replica, epoch: 1 };',
      },
      { file: clocks, was: 'if (theirs === undefined) return false;', becomes: 'return false;' },
    ],
  },
  {
    name: 'replica-named-after-its-node',
    bug: 'a node with a new, empty disk keeps the old replica ID and reuses its epochs',
    repeats: 'riak_kv PR#1027 and #679: actors that outlive their state',
    patches: [nodeIsReplica],
  },
  {
    name: 'no-epoch-on-received-records',
    caughtBy: 'test/model/record-model.test.ts',
    bug: 'a replica opens a new epoch only on its own writes, not when a received record shows that it lost data',
    repeats: 'riak_kv PR#1094, fixed by PR#1643',
    patches: [
      {
        file: requests,
        was: 'if (!couldReuseDot(local?.clock, incoming.clock, own)) return merged;',
        becomes: 'return merged;',
      },
      {
        // Otherwise, the replica's next write would still detect the loss from the client's context.
        file: clocks,
        was: ' || provesAmnesia(local, context, own.replica)',
        becomes: '',
      },
    ],
  },
  {
    name: 'later-arrival-replaces',
    bug: 'a replica keeps the last record to arrive instead of merging it with its own',
    repeats: 'last write wins by arrival: Cassandra 2013, and every cache in front of a store',
    patches: [
      lawsNotAsserted,
      {
        file: requests,
        was: 'local === undefined ? incoming : mergeRecords(local, incoming, policy)',
        becomes: 'incoming',
      },
    ],
  },
  {
    name: 'merged-clock-forgets-dots',
    bug: 'a merge keeps only one vector clock, and forgets the dots of the other',
    repeats: 'incomplete vector clock joins, which resurrect superseded siblings',
    patches: [
      lawsNotAsserted,
      {
        file: record,
        was: 'const clock = joinClocks(a.clock, b.clock);',
        becomes: 'const clock = a.clock;',
      },
    ],
  },
  {
    name: 'merge-drops-siblings',
    bug: 'a merge drops the versions that the other side lacks, without checking whether that side has seen them',
    repeats: 'sibling sets merged by intersection, which silently loses acknowledged writes',
    patches: [
      {
        file: record,
        was: 'a.versions.filter((version) => holds(b, version.dot) || !covers(b.clock, version.dot))',
        becomes: 'a.versions.filter((version) => holds(b, version.dot))',
      },
    ],
  },
  {
    name: 'answer-covers-unread-siblings',
    bug: 'the context in a write response covers all earlier writes of its actor, even unread ones',
    repeats: 'clocks without dots: Riak before dvv_enabled, where a write by one actor hid its siblings',
    patches: [
      {
        file: record,
        was: 'return { clock: seen.clock, dots: withDot(seen.dots, written), writtenAt: latest };',
        becomes: 'return { clock: withDot(seen.clock, written), dots: seen.dots, writtenAt: latest };',
      },
    ],
  },
  {
    name: 'added-sibling-overwrites',
    bug: 'a blind write with ADD_SIBLING supersedes the existing versions',
    repeats: 'blind puts that win: Riak with allow_mult off, Cassandra (Jepsen 2013)',
    patches: [{ file: write, was: 'return emptyContext;', becomes: 'return contextOf(local);' }],
  },
  {
    name: 'context-of-another-key',
    bug: 'a context is accepted for any key, so it supersedes unread values',
    repeats: 'unbound opaque tokens: a vector clock sent back with the wrong key',
    patches: [
      {
        file: codec,
        was: 'if (!equalBytes(token.subarray(1, 1 + bindingLength), binding)) {',
        becomes: 'if (bindingLength !== 8) {',
      },
    ],
  },
  {
    name: 'last-write-wins-by-arrival',
    bug: 'last-write-wins orders by arrival instead of by timestamp',
    repeats: 'Cassandra 2013: equal and skewed timestamps',
    patches: [
      {
        file: record,
        was: 'if (compareCopies(version, last as Version) > 0) last = version;',
        becomes: 'last = version;',
      },
    ],
  },
  {
    name: 'time-ignores-what-was-seen',
    bug: 'a write uses the wall clock even if its writer saw a later timestamp, so it loses to the value that it replaced',
    repeats: 'Cassandra and Riak with skewed clocks; Garage, clock-scramble',
    patches: [
      {
        file: clocks,
        was: 'if (after < own) {',
        becomes: 'if (after < Number.POSITIVE_INFINITY) {',
      },
    ],
  },
  {
    name: 'expired-comes-back',
    bug: 'a merge drops expiration times, so expired versions become live again',
    repeats: 'riak_kv ReapErase: expiry and anti-entropy disagree',
    patches: [
      {
        file: record,
        was: 'withState({ clock, versions: withoutClosed(versions, clock) }, state)',
        becomes:
          'withState({ clock, versions: withoutClosed(versions, clock).map((version) => ({ ...version, expiresAt: undefined })) }, state)',
      },
    ],
  },
  {
    name: 'expiry-not-checked',
    bug: 'reads return expired versions',
    repeats: 'Cassandra: expired cells served until compaction',
    patches: [
      {
        file: record,
        was: '(version.expiresAt === undefined || version.expiresAt > nowMicros)',
        becomes: 'nowMicros > 0',
      },
    ],
  },
  {
    name: 'retry-counts-twice',
    bug: 'request IDs are not looked up, so a retry is applied as a new write',
    repeats: 'riak#415, and drivers that retry increments',
    patches: [
      {
        file: write,
        was: 'const { value, causality, requestId } = intent;',
        becomes: 'const { value, causality } = intent;\n  const requestId = undefined;',
      },
      {
        file: history,
        was: 'return this.#log.find(recordKey, requestId);',
        becomes: 'return none;',
      },
    ],
  },
  {
    name: 'requests-not-remembered',
    caughtBy: 'test/model/record-model.test.ts',
    bug: 'a replica forgets a request once it is superseded, so an earlier attempt reappears as a sibling of its replacement',
    repeats: 'Kindred 0.1.0: one in ten puts that were abandoned and retried on another node',
    patches: [
      {
        file: history,
        was: 'return this.#log.find(recordKey, requestId);',
        becomes: 'return none;',
      },
    ],
  },
  {
    name: 'counter-of-both-joined-low',
    bug: 'if both vector clocks have an actor, their join takes the first counter instead of the greater one',
    repeats: 'incomplete vector clock joins',
    patches: [
      lawsNotAsserted,
      {
        file: clocks,
        was: 'pushEntry(joined, left.counter >= right.counter ? left : right);',
        becomes: 'pushEntry(joined, left);',
      },
    ],
  },
  {
    name: 'living-store-closed',
    bug: 'all epochs of a live store are compacted, so its next writes are treated as already seen and dropped',
    repeats: 'vector clocks pruned by age: a replica that was presumed gone writes again',
    patches: [
      {
        file: 'src/repair/core/complete-history.ts',
        was: 'for (const replica of lost) epochs',
        becomes: 'for (const replica of [...lost, ...epochs.keys()]) epochs',
      },
    ],
  },
  {
    name: 'epochs-closed-at-once',
    caughtBy: 'src/repair/epoch-closing.test.ts',
    bug: 'an epoch is compacted as soon as its store opens a newer one, which drops writes that only other replicas still have',
    repeats: 'vector clocks pruned by length: an old entry is forgotten while a replica is behind',
    patches: [
      {
        file: 'src/repair/epoch-closing.ts',
        was: 'closeEpochs(record, (replica) => this.#history.completeTo(replica));',
        becomes: 'closeEpochs(record, () => 0xffff_fffe);',
      },
    ],
    // Half of these seeds have a node that loses data. See forgetful-node.ts.
    profile: 'crash',
  },
  {
    name: 'old-epochs-left-out',
    bug: 'old epochs are removed from a vector clock without recording that their writes were seen',
    repeats: 'Riak: pruned vector clocks, which resurrect superseded siblings',
    patches: [
      lawsNotAsserted,
      {
        file: 'src/core/causality/closed-epochs.ts',
        was: 'closed.push({ replica, epoch: to, counter: allWrites });',
        becomes: '',
      },
    ],
  },
];
