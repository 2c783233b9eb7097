/**
 * Limits how many keys an exchange with another region repairs at once. Small records need a large window to
 * saturate a high-latency link, but the same number of large records would exhaust the memory of both nodes.
 */

const bytesInFlight = 8 * 2 ** 20;
const keysMin = 4;
const keysMax = 1_024;
/**
 * The record size to assume until the first record arrives. It gives a window of 64 keys, the same as for an
 * exchange within a region.
 */
const firstBytes = 128 * 1_024;
/** The estimate rises to a large record's size at once, and decays by this factor with each smaller record. */
const decay = 0.98;

export class KeyWindow {
  readonly #waiting: (() => void)[] = [];
  #running = 0;
  #recordBytes = firstBytes;

  /** Updates the estimated record size. `bytes` is the combined size of a call and its reply. */
  observe(bytes: number): void {
    this.#recordBytes = Math.max(bytes, this.#recordBytes * decay);
  }

  async run(task: () => Promise<void>): Promise<void> {
    await new Promise<void>((resolve) => {
      this.#waiting.push(resolve);
      this.#admit();
    });
    try {
      await task();
    } finally {
      this.#running--;
      this.#admit();
    }
  }

  #admit(): void {
    const limit = Math.min(keysMax, Math.max(keysMin, bytesInFlight / this.#recordBytes));
    while (this.#running < limit && this.#waiting.length > 0) {
      this.#running++;
      this.#waiting.shift()?.();
    }
  }
}
