/** Evaluates transactions in order, each on the results of the earlier ones, and collects their records for one journal entry. */

import { expires } from '../../core/linearizable/expiry.ts';
import type { LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import type { OwnHistory, ShownHistory } from '../../core/linearizable/request-history.ts';
import { findReceipt, listedBody, receipts, withReceipt } from '../../linearizable/core/key-receipt.ts';
import type { ReceiptMark } from '../../linearizable/core/key-request.ts';
import {
  type ChangedValue,
  type Condition,
  holds,
  stagedValue,
} from '../../linearizable/core/key-request.ts';
import type { Leadership, LedKey } from '../../linearizable/core/leadership.ts';
import { mayEvict } from '../../linearizable/core/recall.ts';
import { joinCounts, outcomes } from './status-record.ts';

interface Led {
  readonly lead: Leadership;
  readonly led: LedKey;
}

/** See `TransactionKey`. */
interface PlannedKey {
  readonly checks: readonly number[];
  readonly plan: {
    readonly condition?: Condition | undefined;
    countsIn?(value: Uint8Array | undefined): string | undefined;
    evaluate(
      state: LinearizableRecord,
      stamp: number,
      nowMicros: number,
    ): {
      readonly changed?: ChangedValue;
      readonly failedCheck?: number | undefined;
      readonly rejection?: Uint8Array | undefined;
    };
  };
}

export interface Proposal<Used extends Led> {
  readonly keys: readonly PlannedKey[];
  /** The leader's state for each of `keys`, all of which have been read. */
  readonly used: readonly Used[];
  readonly mark: ReceiptMark;
  /** The first key's history in the local store, and on the other acceptors if they were asked. */
  readonly history: OwnHistory;
  readonly others: readonly ShownHistory[];
}

export interface Decided {
  readonly kind: 'decided';
  readonly outcome: number;
  readonly stamps: readonly number[];
  /** See `joinCounts`. */
  readonly counts?: string | undefined;
  /** The size of the keys' earlier values, which counts toward the caller's quota as it does for locks. */
  readonly valueBytes: number;
}

/** The limit on a key's value, and on its share of a request. An entry writes each value a second time. */
export const journaledBytesMax = 4_096;
const entryKeysMax = 256;

/**
 * Gives each transaction its own write time within the current millisecond, so that its records can be recognized later
 * (`own-receipt.ts`). The times descend, because a touch may lower a record's time, and must not reach that of an earlier transaction.
 */
export class WriteTimes {
  #nowMicros = 0;
  #offset = 0;

  next(nowMicros: number): number {
    if (nowMicros !== this.#nowMicros) this.#offset = 1_000;
    this.#nowMicros = nowMicros;
    if (this.#offset > 0) this.#offset--;
    return nowMicros + this.#offset;
  }
}

/** Returns false for a whole millisecond, because a stored record may share such a time with the other transactions of its entry. */
export function hasOwnWriteTime(writtenAt: number): boolean {
  return writtenAt % 1_000 !== 0;
}

export class StagedEntry<Used extends Led> {
  readonly #keys = new Map<LedKey, { readonly used: Used; state: LinearizableRecord; receipts: number }>();

  get keys(): readonly { readonly used: Used; readonly state: LinearizableRecord }[] {
    return [...this.#keys.values()];
  }

  /**
   * Adds nothing unless the result is an object. `full` means that the transaction must wait for the next entry, `unprepared` that it
   * needs `prepareReceipt`, and `declined` that it needs two-phase commit.
   */
  add(proposal: Proposal<Used>, nowMicros: number): Decided | 'full' | 'unprepared' | 'declined' {
    const { keys, used, mark } = proposal;
    const obstacle = this.#receiptObstacle(proposal);
    if (obstacle !== undefined) return obstacle;
    let failed = Number.POSITIVE_INFINITY;
    let valueBytes = 0;
    const stamps: number[] = [];
    const changes: (ChangedValue | undefined)[] = [];
    for (let at = 0; at < keys.length; at++) {
      const { plan, checks } = keys[at] as PlannedKey;
      const { lead, led } = used[at] as Used;
      const state = this.#stateOf(led);
      if (!isPlain(state, plan.condition)) return 'declined';
      const stamp = lead.nextStamp();
      const { changed, failedCheck, rejection } = plan.evaluate(state, stamp, nowMicros);
      if (rejection !== undefined) return 'declined';
      if (failedCheck !== undefined) failed = Math.min(failed, checks[failedCheck] as number);
      valueBytes += state.value?.length ?? 0;
      stamps.push(stamp);
      changes.push(changed);
    }
    const outcome = failed === Number.POSITIVE_INFINITY ? outcomes.applied : outcomes.checkFailed + failed;
    // After a failed check, the keys are still rewritten. That commits the states that were checked, and confirms their ballots.
    for (let at = 0; at < used.length; at++) {
      const each = used[at] as Used;
      const staged = this.#keys.get(each.led) ?? { used: each, state: this.#stateOf(each.led), receipts: 0 };
      const changed = outcome === outcomes.applied ? changes[at] : undefined;
      staged.state = nextRecord(staged.state, changed, stamps[at] as number, nowMicros);
      if (at === 0) {
        staged.state = withReceipt(staged.state, mark, outcome, each.lead);
        staged.receipts++;
      }
      this.#keys.set(each.led, staged);
    }
    const counts = joinCounts(keys.map(({ plan }, at) => plan.countsIn?.(changes[at]?.value)));
    return { kind: 'decided', outcome, stamps, valueBytes, ...(counts !== undefined && { counts }) };
  }

  #receiptObstacle({
    used,
    mark,
    history,
    others,
  }: Proposal<Used>): 'full' | 'unprepared' | 'declined' | undefined {
    const { lead, led } = used[0] as Used;
    const { requestsMax } = lead.options;
    const staged = this.#keys.get(led);
    // Every receipt must appear in a stored record, or the histories would miss it.
    if (this.#keys.size >= entryKeysMax || (staged?.receipts ?? 0) + 1 >= requestsMax) return 'full';
    if (!mayEvict(led, this.#stateOf(led), requestsMax)) return staged === undefined ? 'unprepared' : 'full';
    if (staged !== undefined && listedBody(staged.state, mark) !== undefined) return 'declined';
    const receipt = findReceipt(lead, led.latest as LinearizableRecord, mark, history, others);
    if (receipt === receipts.unseen || receipt === receipts.unseenRecently) return undefined;
    return receipt === receipts.unknown ? 'unprepared' : 'declined';
  }

  #stateOf(led: LedKey): LinearizableRecord {
    return this.#keys.get(led)?.state ?? (led.latest as LinearizableRecord);
  }
}

/** Returns false for a state that only two-phase commit can handle, even once the key is unlocked. */
export function isPlain(state: LinearizableRecord, condition: Condition | undefined): boolean {
  if (state.lease !== undefined || expires(state)) return false;
  // Another acceptor may know the revision that the condition expects. See `reconcileFloors`.
  if (state.stamp === 0 && condition !== undefined && !holds(condition, state)) return false;
  return (state.value?.length ?? 0) + (state.history?.length ?? 0) <= journaledBytesMax;
}

function nextRecord(
  state: LinearizableRecord,
  changed: ChangedValue | undefined,
  stamp: number,
  nowMicros: number,
): LinearizableRecord {
  if (changed === undefined) return { ...state, stamp };
  const { requests, forgotten } = state;
  const { value, expiresAt, history } = stagedValue(state, changed, stamp, nowMicros);
  const record = { stamp, revision: stamp, writtenAt: nowMicros, expiresAt, requests, forgotten, value };
  return history === undefined ? record : { ...record, history };
}
