/** Planted bugs that each break one rule of the protocol. `README.md` lists how many runs it takes to find them. */

export const regionsBugs = {
  'one-group-counts-all': 'responses from other regions count toward a local level',
  'each-quorum-reads-here': 'a replica serves an EACH_QUORUM read alone if every region has one copy',
  'local-read-skips-repair': 'a LOCAL_QUORUM read responds before a local majority stores the result',
  'no-copies-uses-any-region': 'a region without copies uses the majority of an arbitrary other region',
  'forward-drops-region': 'a forwarded write uses the region of the coordinating replica',
  'relay-uses-own-map': 'a relay forwards a write under its own map version',
  'relay-answers-for-all': 'a relay acknowledges a write for replicas that have not responded',
  'relay-passes-received-bytes': 'a replica forwards a remote hint instead of its merged record',
  'both-ignores-next-local-set': 'in the joint phase, a local level ignores the future replicas',
  'both-compares-own-region': 'during a membership change, replicas sync only within their region',
  'members-swap-regions': 'two members swap regions without a membership change',
  'restore-from-remote-only': 'a corrupt record is restored without overlapping the majorities of its region',
  'collect-by-local-set': 'a tombstone is collected once the replicas in one region have it',
  'empty-region-serves': 'an empty store serves reads before it has synced',
  'empty-peer-proves': 'an exchange with an empty store counts like any other',
  'lag-from-comparison-end': 'the lag counts from the end of an exchange instead of its start',
  'lag-from-one-replica': 'the lag counts from the latest exchange with any one replica of the region',
  'barrier-before-hints': 'the barrier does not wait for counted hints',
  'barrier-during-copy': 'the barrier does not wait for a membership change',
  'barrier-skips-majority': 'the barrier may skip a majority of the replicas in a region',
  'barrier-ignores-new-store': 'the barrier continues after a member has lost its store',
  'hint-outside-residency': 'a region without copies stores writes as hints',
  'late-hint-kept': 'a call that times out leaves a hint in a region that has lost its copies',
  'cleanup-keeps-hints': 'a region keeps its hints after it has lost its copies',
  'cleanup-drops-counted-hints': 'a region that loses its copies drops the hints of acknowledged writes',
} as const;

export type RegionsBug = keyof typeof regionsBugs;
