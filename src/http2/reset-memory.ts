/** Tracks recently reset streams. Frames that the peer sent before it received the reset are not errors (RFC 9113, 5.1). */

const rememberedMin = 256;

export class ResetMemory {
  readonly #streams = new Set<number>();
  readonly #streamsMax: number;

  constructor(streamsMax: number) {
    this.#streamsMax = Math.max(rememberedMin, streamsMax);
  }

  add(id: number): void {
    if (this.#streams.size >= this.#streamsMax) {
      for (const oldest of this.#streams) {
        this.#streams.delete(oldest);
        break;
      }
    }
    this.#streams.add(id);
  }

  has(id: number): boolean {
    return this.#streams.has(id);
  }
}
