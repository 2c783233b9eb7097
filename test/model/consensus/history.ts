/** Records the responses to clients and checks that they are linearizable. */

import {
  checkLinearizable,
  type SequentialModel,
  type TimedOperation,
} from '../../checkers/linearizability.ts';
import type { ClientOperation } from './operations.ts';

interface HistoryOperation extends Pick<ClientOperation, 'kind' | 'write' | 'condition' | 'seen'> {
  /** `undefined` if the outcome is unknown. */
  readonly isApplied: boolean | undefined;
  /** The number of the write that the response reflected. */
  readonly shown: number;
}

export class History {
  readonly #operations: TimedOperation<HistoryOperation>[] = [];
  /** The writes that are deletions. 0 is the initial state. */
  readonly #deletions = new Set([0]);
  /** The state is the number of the last write. */
  readonly #model: SequentialModel<number, HistoryOperation> = {
    init: 0,
    step: (state, operation) => this.#after(state, operation),
    equal: (a, b) => a === b,
    hash: (state) => state,
  };

  /** `callMs` is the earliest step at which the operation can have taken effect. */
  add(
    operation: ClientOperation,
    isApplied: boolean | undefined,
    shown: number,
    callMs: number,
    returnMs: number,
  ): void {
    const { kind, write, condition, seen } = operation;
    if (kind === 'delete') this.#deletions.add(write);
    const op = { kind, write, condition, seen, isApplied, shown };
    this.#operations.push({ op, callMs, returnMs });
  }

  get isLinearizable(): boolean {
    return checkLinearizable(this.#model, this.#operations).kind === 'linearizable';
  }

  describe(): readonly string[] {
    return this.#operations.map(({ op, callMs, returnMs }) => {
      const { kind, write, condition, seen, isApplied, shown } = op;
      const what = kind === 'read' ? 'read' : `${kind} ${write}`;
      const test =
        condition === 'revision'
          ? ` if still ${seen.write}`
          : condition === undefined
            ? ''
            : ` if ${condition}`;
      const outcome =
        isApplied === undefined ? 'unknown' : kind === 'read' || !isApplied ? `shows ${shown}` : 'applied';
      return `${callMs}-${returnMs}: ${what}${test}: ${outcome}`;
    });
  }

  /** Returns the next state, or `undefined` if the response is impossible in this state. */
  #after(
    state: number,
    { kind, write, condition, seen, isApplied, shown }: HistoryOperation,
  ): number | undefined {
    if (kind === 'read') return shown === state ? state : undefined;
    const isAbsent = this.#deletions.has(state);
    const holds =
      condition === undefined ||
      (condition === 'absent' ? isAbsent : condition === 'present' ? !isAbsent : seen.write === state);
    if (isApplied !== false) return holds ? write : undefined;
    return !holds && shown === state ? state : undefined;
  }
}
