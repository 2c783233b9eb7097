/** Planted bugs that each omit one rule of the protocol. `README.md` lists how many runs it takes to find them. */

import type { Theme } from './weather.ts';

export const consensusBugs = {
  'lower-round-accepted': 'an acceptor accepts writes with a lower ballot than it promised',
  'round-promised-twice': 'an acceptor promises the same ballot to two processes',
  'promise-not-stored': 'an acceptor loses its promise in a crash',
  'answered-before-stored': 'an acceptor responds before the state in its response is on disk',
  'queue-not-shown': 'an acceptor reports the state on its disk and ignores queued writes',
  'round-outlives-its-process': 'a restarted process keeps leading with the ballot of the previous process',
  'refusal-ignored': 'a process keeps leading after an acceptor, possibly its own, rejects its ballot',
  'own-failure-ignored': 'a process keeps leading after a write to its own store fails',
  'owners-not-asked': 'a new leader reads only its own store',
  'shown-before-agreed': 'a leader returns a record that a majority may not hold',
  'settled-under-its-old-stamp':
    'a new leader rewrites a record found on too few acceptors with its old version',
  'round-not-confirmed': 'a leader that writes nothing responds without confirming its ballot',
  'newest-seen-is-read': 'a leaderless read returns the newest record even if no majority holds it',
  'repairs-ignore-promises': 'repairs install records with a lower ballot than the promised one',
  'damage-taken-for-absence': 'an acceptor reports a corrupt record as absent',
  'damage-replaced-by-a-write':
    'a write issued before the corruption was reported replaces the corrupt record',
  'lost-disk-votes': 'a node with a new disk votes as if it had never promised or acknowledged anything',
  'older-layout-served': 'an acceptor serves calls that were routed by an older layout than its own',
  'one-group-decides': 'only the new acceptors are consulted during the joint phase',
  'switch-without-a-sweep': 'the new acceptors take over before they hold every key',
  'round-outlives-its-owners': 'a ballot stays in use with acceptors that never promised it',
  'former-owners-keep-records': 'a change finishes while former acceptors still hold records',
  'collection-goes-on': 'tombstones are collected during a membership change',
  'deletion-shown-by-some': 'a tombstone is collected once only a majority has reported it',
  'collected-in-its-own-round': 'a tombstone is collected under the ballot that wrote it',
  'floor-forgotten': 'collecting a tombstone does not raise the revision floor',
  'floor-not-handed-over': 'new acceptors do not receive the revision floor',
  'requests-in-memory': 'applied requests are kept in the memory of the leader instead of in the record',
  'forgotten-is-refused': 'a retry that is too old to be recognized is rejected like a new request',
  'evicted-requests-dropped': 'an acceptor does not add evicted requests to its history',
  'history-gaps-ignored': 'an acceptor that skipped versions of the key reports its history as complete',
} as const;

export const jointReadBugs = {
  'own-store-read-once': 'the reader does not read its own store again after the peer has responded',
  'new-acceptors-read-jointly':
    'during a membership change, the two stores are a majority of only the new acceptors',
  'new-store-reads-jointly': 'a node that has lost its disk counts its new store as an acceptor',
} as const;

export type ConsensusBug = keyof typeof consensusBugs | keyof typeof jointReadBugs;

/** The scenario to use for each bug that is too rare in the other scenarios. */
export const scenariosOfBugs: Readonly<Partial<Record<ConsensusBug, Theme>>> = {
  'lower-round-accepted': 'stragglers',
  'promise-not-stored': 'crashes',
  'answered-before-stored': 'deletions',
  'round-outlives-its-process': 'crashes',
  'refusal-ignored': 'cuts',
  'own-failure-ignored': 'races',
  'settled-under-its-old-stamp': 'repairs',
  'round-not-confirmed': 'cuts',
  'repairs-ignore-promises': 'repairs',
  'damage-replaced-by-a-write': 'damage',
  'older-layout-served': 'handover',
  'round-outlives-its-owners': 'handover',
  'former-owners-keep-records': 'handover',
  'collection-goes-on': 'returns',
  'deletion-shown-by-some': 'stragglers',
  'collected-in-its-own-round': 'stragglers',
  'evicted-requests-dropped': 'retries',
  'history-gaps-ignored': 'retries',
  'own-store-read-once': 'repairs',
  'new-acceptors-read-jointly': 'handover',
  'new-store-reads-jointly': 'lost-disk',
};
