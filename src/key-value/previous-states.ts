/**
 * Remembers what recent writes with `return_previous` have returned, so that a retry on this node gets the same state. The key's own state
 * would be wrong, because the first attempt has already changed it.
 */

import { type Dot, dotText } from '../core/causality/clocks.ts';
import { OperationError } from '../core/failure.ts';
import { type HistoryHolder, historyIn } from '../core/history/merge-history.ts';
import { retryWindowMs } from '../core/linearizable/request-history.ts';
import { RecentMap } from '../core/recent-map.ts';
import type { Env } from '../env/env.ts';
import { nameOf } from '../env/key-name.ts';
import { GetResponse } from '../gen/kindred/v1/kv.ts';

const bytesMax = 16 * 1024 * 1024;
/** The approximate memory that an entry needs in addition to its name and state. */
const entryBytes = 256;

type Holder = Pick<HistoryHolder, 'history'>;

interface Remembered {
  readonly state: Uint8Array;
  /** The key's latest purge before the write. A later one makes the state unreadable. */
  readonly purgedAt: number;
  readonly untilMs: number;
}

export class PreviousStates {
  readonly #clock: Env['clock'];
  readonly #states = new RecentMap<Remembered>(bytesMax);

  constructor(clock: Env['clock']) {
    this.#clock = clock;
  }

  /** `before` is the record that the write with this dot has found. */
  remember(recordKey: Uint8Array, dot: Dot, before: Holder | undefined, previous: GetResponse): void {
    const nowMs = this.#clock.monotonicMs();
    const name = nameOfWrite(recordKey, dot);
    // The copy doesn't keep the encoder's larger buffer alive.
    const state = new Uint8Array(GetResponse.encode(previous).finish());
    const remembered = { state, purgedAt: historyIn(before ?? {}).purgedAt, untilMs: nowMs + retryWindowMs };
    this.#states.set(name, remembered, entryBytes + name.length + state.length);
  }

  /** `current` is the key's record now. */
  recall(recordKey: Uint8Array, dot: Dot, current: Holder | undefined): GetResponse | undefined {
    const found = this.#states.get(nameOfWrite(recordKey, dot));
    if (found === undefined || found.untilMs <= this.#clock.monotonicMs()) return undefined;
    return found.purgedAt === historyIn(current ?? {}).purgedAt ? GetResponse.decode(found.state) : undefined;
  }
}

function nameOfWrite(recordKey: Uint8Array, dot: Dot): string {
  return `${dotText(dot)} ${nameOf(recordKey)}`;
}

/** Throws OperationError if a replayed write can't report the state that it has replaced. */
export function requirePrevious(previous: GetResponse | undefined): GetResponse {
  if (previous === undefined) throw new OperationError({ kind: 'previous-forgotten' });
  return previous;
}
