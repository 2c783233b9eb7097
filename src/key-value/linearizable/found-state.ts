/** Keeps the state that the leader found when it applied a put or delete, for `previous` and `existed`. */

import type { Dot } from '../../core/causality/clocks.ts';
import { dotOfRevision, type LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { stateBefore } from '../../core/linearizable/record-history.ts';
import { type Taken, takenResponse } from '../../core/linearizable/taken-values.ts';
import { GetResponse } from '../../gen/kindred/v1/kv.ts';
import type { KeyRequest } from '../../linearizable/core/key-request.ts';
import type { KeyResult } from '../../linearizable/key-operation.ts';
import type { NamedKey } from '../named-key.ts';
import type { OperationDependencies } from '../operation.ts';
import { requirePrevious } from '../previous-states.ts';
import { stateResponse } from './linearizable-reads.ts';

type Change = NonNullable<KeyRequest['change']>;

export class FoundState {
  /** Undefined unless this call has applied the write. */
  existed: boolean | undefined;
  readonly #key: NamedKey;
  readonly #node: OperationDependencies;
  readonly #isReturned: boolean;
  #previous: GetResponse | undefined;

  constructor(key: NamedKey, node: OperationDependencies, returnsPrevious: boolean | undefined) {
    this.#key = key;
    this.#node = node;
    this.#isReturned = returnsPrevious === true;
  }

  /** Call this with the arguments of a change that is applied. The write's outcome may become unknown, so a retry needs the state now. */
  note(...[state, stamp, _nowMicros, leaseExpiresAt]: Parameters<Change>): void {
    this.existed = state.value !== undefined;
    if (!this.#isReturned) return;
    this.#previous = this.#responseOf({ ...state, expiresAt: leaseExpiresAt ?? state.expiresAt });
    this.#node.previousStates?.remember(
      this.#key.recordKey,
      dotOfRevision(stamp) as Dot,
      state,
      this.#previous,
    );
  }

  /** Returns what the record of a deletion must keep for a retry. Call this after `note`. */
  taken(): Taken | undefined {
    if (this.#previous === undefined || this.#key.bucket.history !== undefined) return undefined;
    // The previous release can't read such a record, and a deletion must be able to free up a full disk.
    if (this.#node.version?.isUpgraded === false || this.#node.diskGuard.isLow) return undefined;
    return { response: GetResponse.encode(this.#previous).finish(), hasValue: this.existed === true };
  }

  /** Returns `undefined` if the caller didn't ask for the state. Throws OperationError. */
  previous({
    isReplayed,
    revision,
    state,
  }: Extract<KeyResult, { readonly kind: 'written' }>): GetResponse | undefined {
    if (!this.#isReturned || !isReplayed) return this.#previous;
    const { previousStates, clusterTime } = this.#node;
    const remembered = previousStates?.recall(this.#key.recordKey, dotOfRevision(revision) as Dot, state);
    if (remembered !== undefined) return remembered;
    const taken = state && takenResponse(state, revision, clusterTime.nowMicros());
    if (taken !== undefined) return GetResponse.decode(taken);
    const before = state && stateBefore(state, revision, this.#key.bucket, clusterTime.nowMicros());
    return requirePrevious(before && this.#responseOf(before));
  }

  #responseOf(state: LinearizableRecord): GetResponse {
    return stateResponse(state, undefined, false, this.#key, this.#node);
  }
}
