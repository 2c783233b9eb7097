/** The record rules under test, and planted bugs that each break one rule. The model must find every bug here. */

import {
  compareDots,
  covers,
  type Dot,
  joinClocks,
  type OwnReplica,
  sameDot,
  withDot,
} from '../../src/core/causality/clocks.ts';
import { decideWrite } from '../../src/core/causality/coordinated-write.ts';
import {
  contextOf,
  distinctVersions,
  mergeRecords,
  sameRequest,
  type Version,
  type VersionedRecord,
} from '../../src/core/causality/record.ts';
import { type KeyRequests, receiveRecord, withoutReplaced } from '../../src/core/causality/request-memory.ts';
import type { WriteDecision, WriteIntent, WriteRules } from '../../src/core/causality/write-intent.ts';
import type { ConflictPolicy } from '../../src/core/layout/bucket.ts';

export interface RecordRules {
  readonly decide: (
    local: VersionedRecord | undefined,
    intent: WriteIntent,
    rules: WriteRules,
  ) => WriteDecision;
  readonly receive: (
    local: VersionedRecord | undefined,
    incoming: VersionedRecord,
    policy: ConflictPolicy,
    own: OwnReplica,
    requests?: KeyRequests,
  ) => VersionedRecord;
  readonly merge: (a: VersionedRecord, b: VersionedRecord, policy: ConflictPolicy) => VersionedRecord;
  /** Returns the record that the coordinating replica sends after a write. */
  readonly outgoing: (record: VersionedRecord, dot: Dot) => VersionedRecord;
  readonly shown: (record: VersionedRecord) => readonly Version[];
}

export const realRules: RecordRules = {
  decide: decideWrite,
  receive: receiveRecord,
  merge: mergeRecords,
  outgoing: (record) => record,
  shown: distinctVersions,
};

/** Each bug is `realRules` with one rule broken. The keys are the values of `--bug`. */
export const plantedBugs: Readonly<Record<string, RecordRules>> = {
  /** Each replica keeps one actor forever. After data loss, its counter restarts or continues from a peer's value. */
  'counters-continue-after-forgetting': withOwn((own) => ({
    replica: own.replica,
    epochFloor: 0,
    nextEpoch: () => 1,
  })),

  /** Riak's partial fix for two years: a replica that discovers its data loss through replication opens no new epoch. */
  'epochs-only-when-coordinating': {
    ...realRules,
    receive: (local, incoming, policy, _own, requests) =>
      local === undefined
        ? incoming
        : withoutReplaced(mergeRecords(local, incoming, policy), local, incoming, requests),
  },

  /** Each replica keeps whichever version of a request it had first. */
  'keep-first-of-a-request': withMerge((a, b, policy) => {
    const merged = mergeRecords(a, b, policy);
    const first = (version: Version): boolean => a.versions.some((held) => sameDot(held.dot, version.dot));
    const versions = merged.versions.filter(
      (version) =>
        !merged.versions.some(
          (other) =>
            sameRequest(version, other) &&
            (first(other) ? 0 : 1) -
              (first(version) ? 0 : 1) +
              Math.sign(compareDots(other.dot, version.dot)) / 2 <
              0,
        ),
    );
    return { clock: merged.clock, versions };
  }),

  'retries-shown-side-by-side': { ...realRules, shown: (record) => record.versions },

  /** Replicas don't remember requests, so a retry that arrives after its duplicate was replaced becomes a sibling. */
  'requests-not-remembered': {
    ...realRules,
    decide: (local, intent, rules) => decideWrite(local, intent, { ...rules, requests: undefined }),
    receive: (local, incoming, policy, own) => receiveRecord(local, incoming, policy, own),
  },

  /** Collapses retries regardless of what they had seen. Two retried blind writes can then drop each other's last copy. */
  'retries-collapse-across-pasts': withMerge((a, b, policy) => {
    const merged = mergeRecords(a, b, policy);
    const versions = merged.versions.filter(
      (version) =>
        !merged.versions.some(
          (other) => sameRequest(version, other) && compareDots(other.dot, version.dot) < 0,
        ),
    );
    return { clock: merged.clock, versions };
  }),

  /** A write sends only its version and that version's past instead of the whole record. */
  'deltas-instead-of-records': {
    ...realRules,
    outgoing: (record, dot) => {
      const version = record.versions.find((candidate) => sameDot(candidate.dot, dot));
      return version === undefined ? record : { clock: withDot(version.clock, dot), versions: [version] };
    },
  },

  'context-ignored': {
    ...realRules,
    decide: (local, intent, rules) => {
      if (intent.causality.kind === 'blind') return decideWrite(local, intent, rules);
      return decideWrite(local, { ...intent, causality: { kind: 'blind', mode: 'add-sibling' } }, rules);
    },
  },

  /** The context in a write's response covers siblings that the writer never read. */
  'answer-covers-the-whole-record': {
    ...realRules,
    decide: (local, intent, rules) => {
      const decision = decideWrite(local, intent, rules);
      return decision.kind === 'rejected' ? decision : { ...decision, context: contextOf(decision.record) };
    },
  },

  /** A replica accepts a write before it has received everything in the context, and forgets the missing dots. */
  'single-dots-not-awaited': {
    ...realRules,
    decide: (local, intent, rules) => {
      const { causality } = intent;
      if (causality.kind === 'blind') return decideWrite(local, intent, rules);
      const dots = causality.context.dots.filter(
        (single) => local !== undefined && covers(local.clock, single),
      );
      return decideWrite(
        local,
        { ...intent, causality: { ...causality, context: { ...causality.context, dots } } },
        rules,
      );
    },
  },

  'last-arrival-wins': { ...realRules, receive: (_local, incoming) => incoming },

  /** A merge restores versions that one side has superseded. */
  'merge-keeps-everything': withMerge((a, b, policy) => {
    if (policy === 'last-write-wins') return mergeRecords(a, b, policy);
    const versions = [...a.versions];
    for (const version of b.versions) {
      if (!versions.some((held) => sameDot(held.dot, version.dot) || sameRequest(held, version)))
        versions.push(version);
    }
    versions.sort((x, y) => compareDots(x.dot, y.dot));
    return { clock: joinClocks(a.clock, b.clock), versions };
  }),

  /** A dot is sent before it is persisted, so a crash rolls back the counter undetected. */
  'dot-sent-before-it-is-persisted': withOwn((own) => ({
    replica: own.replica,
    epochFloor: 0,
    nextEpoch: () => own.nextEpoch(),
  })),

  /** A last-write-wins write uses the wall clock, even if the version it supersedes has a later timestamp. */
  'last-write-by-wall-clock': {
    ...realRules,
    decide: (local, intent, rules) => decideWrite(local, intent, { ...rules, tick: () => rules.nowMicros }),
  },

  /** Merges by the versions' clocks instead of the record's, which forgets versions superseded long ago. */
  'merge-by-version-clocks': withMerge((a, b, policy) => {
    if (policy === 'last-write-wins') return mergeRecords(a, b, policy);
    const all = mergeRecords(
      { clock: [], versions: a.versions },
      { clock: [], versions: b.versions },
      policy,
    ).versions;
    const versions = all.filter(
      (version) =>
        !all.some((other) => covers(other.clock, version.dot)) &&
        !all.some((other) => sameRequest(version, other) && compareDots(other.dot, version.dot) < 0),
    );
    return { clock: joinClocks(a.clock, b.clock), versions };
  }),
};

function withOwn(change: (own: OwnReplica) => OwnReplica): RecordRules {
  return {
    ...realRules,
    decide: (local, intent, rules) =>
      decideWrite(local, intent, { ...rules, own: change(rules.own), tick: (after) => rules.tick(after) }),
    receive: (local, incoming, policy, own, requests) =>
      receiveRecord(local, incoming, policy, change(own), requests),
  };
}

/** Replaces `mergeRecords` on replicas and coordinators, without changing how epochs are handled. */
function withMerge(merge: RecordRules['merge']): RecordRules {
  return {
    ...realRules,
    merge,
    receive: (local, incoming, policy, own, requests) => {
      const right = receiveRecord(local, incoming, policy, own, requests);
      if (local === undefined) return right;
      const merged = withoutReplaced(merge(local, incoming, policy), local, incoming, requests);
      return { clock: right.clock, versions: merged.versions };
    },
  };
}
