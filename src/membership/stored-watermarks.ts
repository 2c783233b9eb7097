/**
 * Tracks the newest durable watermark of each peer's store. Heartbeats carry watermarks in both directions. A peer's watermark
 * shows which of its accepted writes are guaranteed to be durable.
 */

import { type HandshakeStore, startedBefore } from '../core/store-process.ts';

type Process = Omit<HandshakeStore, 'formerMark'>;

interface Heard {
  readonly process: Process;
  mark: number;
}

/** Holds at most one entry per member. */
export class StoredMarks {
  readonly #heard = new Map<string, Heard>();

  /**
   * Records a watermark from a heartbeat response. The responding process is assumed to be the node's current one, so its watermark
   * replaces any watermark recorded for a different store. If that process has since died, the next process's responses correct the
   * entry.
   */
  answered(process: Process & { readonly nodeId: string }, mark: number): void {
    const heard = this.#heard.get(process.nodeId);
    if (heard?.process.replicaId !== process.replicaId) this.#heard.set(process.nodeId, { process, mark });
    else if (mark > heard.mark) heard.mark = mark;
  }

  /** Records a watermark from an incoming heartbeat. 0 means that the caller doesn't report one. */
  heard(process: Process & { readonly nodeId: string }, mark: number): void {
    const heard = this.#heard.get(process.nodeId);
    if (heard?.process.replicaId === process.replicaId) {
      if (mark > heard.mark) heard.mark = mark;
      // A late frame from a dead process must not overwrite the watermark that a newer process has reported for a different store.
    } else if (heard === undefined || !startedBefore(process, heard.process)) {
      this.#heard.set(process.nodeId, { process, mark });
    }
  }

  forget(node: string): void {
    this.#heard.delete(node);
  }

  /** Returns the newest watermark of the node's current store, or 0 if unknown. */
  of(node: string): number {
    return this.#heard.get(node)?.mark ?? 0;
  }
}
