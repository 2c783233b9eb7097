/**
 * An import's unsent writes. They are sent in blocks, each sorted by ring position. Nodes store keys in that order, so consecutive
 * writes touch the same parts of their memtables and Merkle trees, which saves CPU time.
 *
 * An import can resume only after a whole block, so the size of the blocks follows the cluster's speed.
 */

const blockWritesMin = 512;
/** A block should take between half of this time and all of it. */
const blockMsMax = 2_000;

export class WriteQueue<Write extends { readonly position: number }> {
  /** The writes of the later blocks, in the order in which they were added. */
  readonly #incoming: Write[] = [];
  /** The block being sent, in descending ring order. Writes are popped from the end, so an appended write is sent first. */
  #block: Write[] = [];
  #blockLength = 0;
  #blockStartMs = 0;
  #blockWritesMax = blockWritesMin;
  readonly #nowMs: () => number;

  constructor(nowMs: () => number) {
    this.#nowMs = nowMs;
  }

  /** `write.position` is an unsigned 32-bit number. */
  add(write: Write): void {
    this.#incoming.push(write);
  }

  /** Queues a write, such as a retry, ahead of all others. */
  addFirst(write: Write): void {
    this.#block.push(write);
  }

  take(): Write | undefined {
    if (this.#block.length === 0 && this.#incoming.length > 0) this.#startBlock();
    return this.#block.pop();
  }

  /** Removes the writes whose block hasn't started, and returns them. */
  takeLaterBlocks(): readonly Write[] {
    return this.#incoming.splice(0);
  }

  #startBlock(): void {
    const nowMs = this.#nowMs();
    const tookMs = nowMs - this.#blockStartMs;
    if (tookMs > blockMsMax)
      this.#blockWritesMax = Math.max(blockWritesMin, Math.floor((this.#blockLength * blockMsMax) / tookMs));
    else if (tookMs < blockMsMax / 2)
      this.#blockWritesMax = Math.max(this.#blockWritesMax, 2 * this.#blockLength);
    const writes = this.#incoming.splice(0, this.#blockWritesMax);
    const { length } = writes;
    // Sorting a typed array is several times faster than sorting objects with a comparison function.
    const order = new Float64Array(length).map((_, at) => (writes[at] as Write).position * length + at);
    this.#block = Array.from(order.sort().reverse(), (sorted) => writes[sorted % length] as Write);
    this.#blockLength = length;
    this.#blockStartMs = nowMs;
  }
}
