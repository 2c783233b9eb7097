/** Planted bugs that each omit one rule of the protocol. `README.md` lists how many runs it takes to find them. */

export const growingBugs = {
  'naive-change': 'nodes route keys to the new replicas immediately and copy the records afterward',
  'no-fence': 'replicas serve calls that were routed by an older map',
  'late-stamp': 'a call carries the map that is current when it is sent, not the map that routed it',
  'own-replica-unchecked': 'a coordinator skips the map check for calls to its own replica',
  'map-not-stored': 'a crashed node restarts with the first map',
  'writes-new-only': 'in the joint phase, a write meets its level only among the new replicas',
  'writes-old-only': 'in the joint phase, a write meets its level only among the old replicas',
  'reads-new-only': 'in the joint phase, a read queries and repairs only the new replicas',
  'reads-old-only': 'in the joint phase, a read queries and repairs only the old replicas',
  'early-comparison': 'exchanges that finished in the copy phase count toward the switch',
  'one-source': 'a new replica syncs with only one old replica',
  'quorum-of-sources':
    'a new replica syncs with only a quorum of the old replicas, although ONE and ALL are guaranteed',
  'one-finished': 'the switch waits for only one new replica',
  'quorum-finished':
    'the switch waits for only a quorum of the new replicas, although ONE and ALL are guaranteed',
  'answers-kept': 'responses from an older map still count',
  'early-drop': 'old replicas drop their records once the new replicas have synced, before the switch',
  'drop-without-handover': 'former replicas drop their records without transferring them',
  'leaves-with-hints': 'a node leaves the cluster while it holds hints for acknowledged writes',
  'collection-goes-on': 'tombstones are collected while non-replicas still hold records of the key',
  'kept-hints-ignored':
    'when a change finishes, a node reports all its hints as delivered, including those it still holds',
  'no-register': 'a node creates the next map without a vote',
  'one-vote-decides': 'one voter is enough to decide the next map',
  'votes-not-stored': 'a voter loses its votes in a crash',
  'votes-follow-the-node': 'a voter that lost its disk votes as if it had never voted',
  'accepted-map-ignored': 'a node proposes its own map although a voter reported an accepted one',
  'promise-broken': 'a voter accepts a lower ballot than it promised',
} as const;

export type GrowingBug = keyof typeof growingBugs;
