/** What an owner of linearizable keys is asked, and what it answers. It is the same within this process and between nodes. */

import type { KeyPartition } from '../cluster-map/voting-stores.ts';
import type { Queued } from '../coordinator/write-outcome.ts';
import type { Leader } from './partition-promise.ts';

/** A key, and the partition for which promises are made. */
export interface AskedKey extends KeyPartition {
  readonly recordKey: Uint8Array;
}

/** See `OwnerCall`. Records travel encoded. */
export type OwnerQuery =
  | { readonly kind: 'show'; readonly round: number; readonly isStampEnough: boolean }
  | { readonly kind: 'store'; readonly record: Uint8Array; readonly mends: number }
  | {
      readonly kind: 'remove';
      readonly round: number;
      readonly stamp: number;
      readonly revision: number;
    };

export interface PromiseQuery {
  readonly kind: 'promise';
  readonly round: number;
  readonly leader: Leader;
}

export type OwnerReply =
  | {
      readonly kind: 'done';
      /** Of the record that the owner held before. 0: none. */
      readonly stamp: number;
      /** See `absentSince`. */
      readonly floor: number;
      /** `undefined`: there is none, or it was not asked for. */
      readonly record: Uint8Array | undefined;
    }
  /** See `OwnerAnswer`. `leader`: whose round it is, if that is known. */
  | { readonly kind: 'refused'; readonly round: number; readonly leader: Leader | undefined }
  /** See `HeldRecord`. */
  | { readonly kind: 'damaged'; readonly damage: number }
  /** The store that was asked is lost. Another one has answered. */
  | { readonly kind: 'other-store' };

/** A question to one store. A promise applies to all keys of the partition. */
export interface AskedOwner {
  readonly key: AskedKey;
  readonly store: number;
  readonly query: OwnerQuery | PromiseQuery;
}

export type AskedResponse =
  | OwnerReply
  /** The owner serves by another cluster map. It did nothing. */
  | { readonly kind: 'wrong-layout' }
  /** The owner is there, and did nothing because it has too much to do. */
  | { readonly kind: 'busy' }
  /** The owner may have done what it was asked, unless `isSent` is false. */
  | { readonly kind: 'unanswered'; readonly isSent: boolean };

/** This node's own store. All methods throw EngineError. */
export interface OwnRecords {
  promise(place: KeyPartition, query: PromiseQuery): Queued<OwnerReply>;
  response(key: AskedKey, query: OwnerQuery): Queued<OwnerReply>;
}
