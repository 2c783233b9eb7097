/** Tracks which writes each revision builds on. This reveals a mishandled retry even if no client reads the key in time. */

export type LineageViolation = 'write applied twice' | 'acknowledged write discarded';

export class Lineage {
  readonly #writesOf = new Map<number, readonly number[]>();
  readonly #acknowledged = new Set<number>();
  #newestAcknowledged = 0;

  applied(write: number, base: number, revision: number): void {
    this.#writesOf.set(revision, [...(this.#writesOf.get(base) ?? []), write]);
  }

  acknowledged(write: number, revision: number): void {
    this.#acknowledged.add(write);
    this.#newestAcknowledged = Math.max(this.#newestAcknowledged, revision);
  }

  get violation(): LineageViolation | undefined {
    const writes = this.#writesOf.get(this.#newestAcknowledged) ?? [];
    const distinct = new Set(writes);
    if (distinct.size < writes.length) return 'write applied twice';
    return [...this.#acknowledged].every((write) => distinct.has(write))
      ? undefined
      : 'acknowledged write discarded';
  }
}
