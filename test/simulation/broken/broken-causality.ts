/** Bugs of dots, clocks and merges: what core/causality decides. */

import type { BrokenVersion, Patch } from './broken-version.ts';

const clocks = 'src/core/causality/clocks.ts';
const codec = 'src/core/causality/record-codec.ts';
const record = 'src/core/causality/record.ts';
const write = 'src/core/causality/coordinated-write.ts';
const requests = 'src/core/causality/request-memory.ts';

/** The replica id is a function of the node's name, in place of chance: a new disk is taken for the old one. */
const nodeIsReplica: Patch = {
  file: 'src/storage/stores/identity-store.ts',
  was: '...newId(deps.env),',
  becomes:
    '...newId({ random: { id53: () => [...options.nodeId].reduce((id, letter) => id * 31 + (letter.codePointAt(0) ?? 0), 7) } }),',
};

export const brokenCausality: readonly BrokenVersion[] = [
  {
    name: 'dots-reused-after-forgetting',
    bug: 'the node is the actor, and counts every key on from what it holds of it, or from 1 where it forgot',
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
    bug: 'a node with a new, empty disk has the replica id of the old one, and gives out its epochs again',
    repeats: 'riak_kv PR#1027 and #679: actors that outlive their memory',
    patches: [nodeIsReplica],
  },
  {
    name: 'no-epoch-on-received-records',
    bug: 'a replica that learns from another that it forgot opens no epoch; only its own writes do',
    repeats: 'riak_kv PR#1094, mended by PR#1643',
    patches: [
      {
        file: requests,
        was: 'if (!couldRepeat(local?.clock, incoming.clock, own)) return merged;',
        becomes: 'return merged;',
      },
      {
        // Without it the next write of this replica would still notice, by the context that its client brings.
        file: clocks,
        was: ' || provesAmnesia(local, context, own.replica)',
        becomes: '',
      },
    ],
  },
  {
    name: 'later-arrival-replaces',
    bug: 'a replica keeps the record that came last, in place of merging it with its own',
    repeats: 'last write wins by arrival: Cassandra 2013, and every cache in front of a store',
    patches: [
      {
        file: requests,
        was: 'local === undefined ? incoming : mergeRecords(local, incoming, policy)',
        becomes: 'incoming',
      },
    ],
  },
  {
    name: 'merged-clock-forgets-dots',
    bug: 'the clock of a merge takes one side, so that it forgets dots that the other knew',
    repeats: 'the join of vector clocks done by half; siblings that were superseded come back',
    patches: [
      {
        file: record,
        was: 'const clock = joinClocks(a.clock, b.clock);',
        becomes: 'const clock = a.clock;',
      },
    ],
  },
  {
    name: 'merge-drops-siblings',
    bug: 'a merge drops what the other side does not hold, without asking whether that side has seen it',
    repeats: 'sets of siblings merged by intersection; acknowledged writes are lost without a conflict',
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
    bug: 'the context of an answer to a write covers all earlier writes of its actor, read or not',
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
    bug: 'a write that asked to be added beside what is there supersedes it, although its writer read nothing',
    repeats: 'blind puts that win: Riak with allow_mult off, Cassandra (Jepsen 2013)',
    patches: [{ file: write, was: 'return emptyContext;', becomes: 'return contextOf(local);' }],
  },
  {
    name: 'context-of-another-key',
    bug: 'a context is taken for any key, and so supersedes values that nobody read',
    repeats: 'opaque tokens without binding: a vector clock sent back with the wrong key',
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
    bug: 'last-write-wins keeps what arrived last, not what was written last',
    repeats: 'Cassandra 2013: equal and skewed timestamps',
    patches: [
      {
        file: record,
        was: 'if (compareWritten(version, last as Version) > 0) last = version;',
        becomes: 'last = version;',
      },
    ],
  },
  {
    name: 'time-ignores-what-was-seen',
    bug: 'the time of a write is that of the wall clock, also where its writer saw a later one: it loses to what it replaced',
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
    bug: 'a merge of two records forgets when their versions expire: what had expired is live again',
    repeats: 'riak_kv ReapErase: expiry and anti-entropy disagree',
    patches: [
      {
        file: record,
        was: 'return withState({ clock, versions: withoutClosed(versions, clock) }, state);',
        becomes:
          'return withState({ clock, versions: withoutClosed(versions, clock).map((version) => ({ ...version, expiresAt: undefined })) }, state);',
      },
    ],
  },
  {
    name: 'expiry-not-checked',
    bug: 'readers are shown versions after their time',
    repeats: 'Cassandra: expired cells served where nothing compacts them',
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
    bug: 'the request id of a write is not looked up: a retry is one more write',
    repeats: 'riak#415, and drivers that retry increments',
    patches: [
      {
        file: write,
        was: 'const { value, causality, requestId } = intent;',
        becomes: 'const { value, causality } = intent;\n  const requestId = undefined;',
      },
      {
        file: requests,
        was: 'const entry = this.#entries.get(this.#nameOf(recordKey, requestId));',
        becomes:
          'if (requestId.length > 0) return undefined;\n    const entry = this.#entries.get(this.#nameOf(recordKey, requestId));',
      },
    ],
  },
  {
    name: 'requests-not-remembered',
    bug: 'a replica forgets a request as soon as it is superseded: an earlier attempt comes back beside the value that replaced it',
    repeats: 'Kindred 0.1.0: one in ten puts that were given up and sent again through another node',
    patches: [
      {
        file: requests,
        was: 'if (entry === undefined) return none;',
        becomes: 'if (entry !== undefined || recordKey.length > 0) return none;',
      },
    ],
  },
  {
    name: 'collapsed-twin-taken-for-replaced',
    bug: 'a record that lacks a twin is taken for one that replaced it, though an older node has only kept the smaller one',
    repeats: 'deletion by absence: what one release leaves out, another takes for deleted',
    patches: [
      {
        file: requests,
        was: 'compareDots(held.dot, duplicate) <= 0 && areDuplicates(held, version)',
        becomes: 'sameDot(held.dot, duplicate)',
      },
    ],
  },
  {
    name: 'counter-of-both-joined-low',
    bug: 'where both clocks know an actor, their join takes the first counter in place of the greater one',
    repeats: 'the join of vector clocks done by half',
    patches: [
      {
        file: clocks,
        was: 'pushEntry(joined, left.counter >= right.counter ? left : right);',
        becomes: 'pushEntry(joined, left);',
      },
    ],
  },
  {
    name: 'living-store-closed',
    bug: 'all epochs of a store are closed while it still writes, so its next writes are taken for known and dropped',
    repeats: 'clocks that are pruned by age: a replica that was thought to be gone writes again',
    patches: [
      {
        file: 'src/core/repair/complete-history.ts',
        was: 'for (const replica of lost) epochs',
        becomes: 'for (const replica of [...lost, ...epochs.keys()]) epochs',
      },
    ],
  },
  {
    name: 'epochs-closed-at-once',
    bug: 'an epoch counts as known as soon as its store has opened a newer one: what that store forgot and others hold is dropped',
    repeats:
      'clocks that are pruned by length: what an old entry stood for is forgotten while a replica is behind',
    patches: [
      {
        file: 'src/repair/epoch-closing.ts',
        was: 'closeEpochs(record, (replica) => this.#history.completeTo(replica));',
        becomes: 'closeEpochs(record, () => 0xffff_fffe);',
      },
    ],
    // Half of them have a machine that forgets: forgetful-node.ts.
    profile: 'crash',
  },
  {
    name: 'old-epochs-left-out',
    bug: 'old epochs leave the clock of a record, and nothing in it says that their writes are known',
    repeats: 'Riak: pruned vector clocks, which bring superseded siblings back',
    patches: [
      {
        file: 'src/core/causality/closed-epochs.ts',
        was: 'closed.push({ replica, epoch: to, counter: allWrites });',
        becomes: '',
      },
    ],
  },
];
