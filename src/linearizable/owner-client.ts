/** An owner of linearizable keys, as a leader or a reader sees it: this node itself, or another one behind its link. */

import type { Queued } from '../core/coordinator/write-outcome.ts';
import type { KeyPartition } from '../core/cluster-map/voting-stores.ts';
import type {
  AskedKey,
  OwnerQuestion,
  OwnerReply,
  PromiseQuestion,
} from '../core/linearizable/owner-query.ts';
import { SharedWait } from '../core/shared-wait.ts';

/** A question to one store. A promise applies to all keys of the partition. */
export interface AskedOwner {
  readonly key: AskedKey;
  readonly store: number;
  readonly question: OwnerQuestion | PromiseQuestion;
}

export type AskedAnswer =
  | OwnerReply
  /** The owner serves by another cluster map. It did nothing. */
  | { readonly kind: 'wrong-layout' }
  /** The owner is there, and did nothing because it has too much to do. */
  | { readonly kind: 'busy' }
  /** The owner may have done what it was asked, unless `isSent` is false. */
  | { readonly kind: 'unanswered'; readonly isSent: boolean };

export interface OwnerClient {
  /** `done` is called once, possibly before this returns. `placedBy`: the number of the map by which the owners were found. */
  ask(asked: AskedOwner, timeoutMs: number, done: (answer: AskedAnswer) => void, placedBy: number): void;
}

/** This node's own store. All methods throw EngineError. */
export interface OwnRecords {
  promise(place: KeyPartition, question: PromiseQuestion): Queued<OwnerReply>;
  answer(key: AskedKey, question: OwnerQuestion): Queued<OwnerReply>;
}

const wrongLayout: AskedAnswer = { kind: 'wrong-layout' };
const lost: AskedAnswer = { kind: 'unanswered', isSent: true };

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
    readonly done: (answer: AskedAnswer) => void;
    readonly answer: AskedAnswer;
  }>(({ done, answer }, error) => done(error === undefined ? answer : lost));

  constructor(dependencies: OwnOwnerDependencies) {
    this.#deps = dependencies;
  }

  ask(
    { key, store, question }: AskedOwner,
    _timeoutMs: number,
    done: (answer: AskedAnswer) => void,
    placedBy: number,
  ): void {
    const { records, serving, isStorageFailure } = this.#deps;
    if (placedBy !== serving() || store !== this.#deps.store) {
      done(placedBy === serving() ? { kind: 'other-store' } : wrongLayout);
      return;
    }
    let queued: Queued<OwnerReply>;
    try {
      queued = question.kind === 'promise' ? records.promise(key, question) : records.answer(key, question);
    } catch (error) {
      if (!isStorageFailure(error)) throw error;
      done(lost);
      return;
    }
    if (queued.stored === undefined) done(queued.outcome);
    else this.#storing.add(queued.stored, { done, answer: queued.outcome });
  }
}
