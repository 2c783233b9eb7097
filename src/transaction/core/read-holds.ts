/**
 * A hold makes a leader delay the writers of a key, so that a consistent read of busy keys can finish. Holds exist only in memory.
 * Losing one can't cause a wrong result, because the read still compares two passes.
 */

import type { Attempt } from '../../core/linearizable/linearizable-record.ts';
import { isOlder } from '../../linearizable/core/intent.ts';
import type { KeyRequest } from '../../linearizable/core/key-request.ts';

interface Hold {
  readonly reader: Attempt;
  readonly untilMs: number;
}

/** Above this number of held keys, all holds are dropped. Otherwise, the holds of dead readers would pile up. */
const keysMax = 10_000;

export class ReadHolds {
  readonly #holds = new Map<string, readonly Hold[]>();

  get isEmpty(): boolean {
    return this.#holds.size === 0;
  }

  add(name: string, reader: Attempt, untilMs: number): void {
    if (this.#holds.size >= keysMax) this.#holds.clear();
    this.remove(name, reader);
    this.#holds.set(name, [...(this.#holds.get(name) ?? []), { reader, untilMs }]);
  }

  remove(name: string, { id }: Attempt): void {
    this.#keep(name, ({ reader }) => reader.id !== id);
  }

  /** A transaction that is older than the reader isn't delayed, because the reader may be waiting for one of its locks. */
  delays(name: string, { change, step }: KeyRequest, nowMs: number): boolean {
    const holds = this.#keep(name, ({ untilMs }) => untilMs > nowMs);
    const locker = step?.kind === 'lock' ? step.attempt : undefined;
    return holds.some(({ reader }) =>
      locker === undefined ? change !== undefined : isOlder(reader, locker),
    );
  }

  #keep(name: string, isKept: (hold: Hold) => boolean): readonly Hold[] {
    const holds = this.#holds.get(name)?.filter(isKept) ?? [];
    if (holds.length === 0) this.#holds.delete(name);
    else this.#holds.set(name, holds);
    return holds;
  }
}
