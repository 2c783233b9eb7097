/**
 * An import's unsent writes. They are sent in blocks, each sorted by ring position. Nodes store keys in that order, so consecutive
 * writes touch the same parts of their memtables and Merkle trees, which saves CPU time.
 */

export class WriteQueue<Write extends { readonly position: number }> {
  /** The next block, which grows while the current one is sent. */
  #incoming: Write[] = [];
  /** The block being sent, in descending ring order. Writes are popped from the end, so an appended write is sent first. */
  #block: Write[] = [];

  /** `write.position` is an unsigned 32-bit number. */
  add(write: Write): void {
    this.#incoming.push(write);
  }

  /** Queues a write, such as a retry, ahead of all others. */
  addFirst(write: Write): void {
    this.#block.push(write);
  }

  take(): Write | undefined {
    if (this.#block.length === 0 && this.#incoming.length > 0) {
      const writes = this.#incoming;
      const { length } = writes;
      // Sorting a typed array is several times faster than sorting objects with a comparison function.
      const order = new Float64Array(length).map((_, at) => (writes[at] as Write).position * length + at);
      this.#block = Array.from(order.sort().reverse(), (sorted) => writes[sorted % length] as Write);
      this.#incoming = [];
    }
    return this.#block.pop();
  }
}
