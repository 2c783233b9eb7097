/**
 * The newest mark that each peer's store holds on stable storage, as the peer reports with every heartbeat in either direction.
 * It shows how much of what the peer took is certainly still there.
 */

import { type HandshakeStore, startedBefore } from '../core/membership/store-process.ts';

type Process = Omit<HandshakeStore, 'formerMark'>;

interface Heard {
  readonly process: Process;
  mark: number;
}

/** Remembers marks by node: at most as many as there are members. */
export class StoredMarks {
  readonly #heard = new Map<string, Heard>();

  /**
   * The process that answers at the node's address reported the mark of its store. This replaces what was known of another store
   * of the node. If the process is already gone, its successor's answers will follow and replace this.
   */
  answered(process: Process & { readonly nodeId: string }, mark: number): void {
    const heard = this.#heard.get(process.nodeId);
    if (heard?.process.replicaId !== process.replicaId) this.#heard.set(process.nodeId, { process, mark });
    else if (mark > heard.mark) heard.mark = mark;
  }

  /** A greeted process of a calling node reported the mark of its store. 0: it does not say. */
  heard(process: Process & { readonly nodeId: string }, mark: number): void {
    const heard = this.#heard.get(process.nodeId);
    if (heard?.process.replicaId === process.replicaId) {
      if (mark > heard.mark) heard.mark = mark;
      // A frame of a process that is gone may come late. It does not replace the mark of its successor's store.
    } else if (heard === undefined || !startedBefore(process, heard.process)) {
      this.#heard.set(process.nodeId, { process, mark });
    }
  }

  /** The node is no member any more. */
  forget(node: string): void {
    this.#heard.delete(node);
  }

  /** The newest mark of the node's store as it is now; 0: not known. */
  of(node: string): number {
    return this.#heard.get(node)?.mark ?? 0;
  }
}
