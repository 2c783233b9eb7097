/** An owner of linearizable keys, as a leader or a reader sees it: this node itself, or another one behind its link. */

import type { KeyPartition } from '../core/cluster-map/voting-stores.ts';
import type { Queued } from '../core/coordinator/write-outcome.ts';
import type { AskedKey, OwnerQuery, OwnerReply, PromiseQuery } from '../core/linearizable/owner-query.ts';
import { SharedWait } from '../core/shared-wait.ts';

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

export interface OwnerClient {
  /** `done` is called once, possibly before this returns. `placedBy`: the number of the map by which the owners were found. */
  ask(asked: AskedOwner, timeoutMs: number, done: (response: AskedResponse) => void, placedBy: number): void;
}

/** This node's own store. All methods throw EngineError. */
export interface OwnRecords {
  promise(place: KeyPartition, query: PromiseQuery): Queued<OwnerReply>;
  response(key: AskedKey, query: OwnerQuery): Queued<OwnerReply>;
}

const wrongLayout: AskedResponse = { kind: 'wrong-layout' };
const lost: AskedResponse = { kind: 'unanswered', isSent: true };

export interface OwnOwnerDependencies {
  readonly records: OwnRecords;
  /** The replica id of this node's store. */
  readonly store: number;
  /** The number of the map by which this node serves now. */
  readonly serving: () => number;
  /** Whether the disk has failed. Then the store's own listeners stop the node. */
  readonly isStorageFailure: (error: unknown) => boolean;
}

/** This node. */
export class OwnOwner implements OwnerClient {
  readonly #deps: OwnOwnerDependencies;
  readonly #storing = new SharedWait<{
    readonly done: (response: AskedResponse) => void;
    readonly response: AskedResponse;
  }>(({ done, response }, error) => done(error === undefined ? response : lost));

  constructor(dependencies: OwnOwnerDependencies) {
    this.#deps = dependencies;
  }

  ask(
    { key, store, query }: AskedOwner,
    _timeoutMs: number,
    done: (response: AskedResponse) => void,
    placedBy: number,
  ): void {
    const { records, serving, isStorageFailure } = this.#deps;
    if (placedBy !== serving() || store !== this.#deps.store) {
      done(placedBy === serving() ? { kind: 'other-store' } : wrongLayout);
      return;
    }
    let queued: Queued<OwnerReply>;
    try {
      queued = query.kind === 'promise' ? records.promise(key, query) : records.response(key, query);
    } catch (error) {
      if (!isStorageFailure(error)) throw error;
      done(lost);
      return;
    }
    if (queued.stored === undefined) done(queued.outcome);
    else this.#storing.add(queued.stored, { done, response: queued.outcome });
  }
}
