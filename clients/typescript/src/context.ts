/**
 * An opaque token that identifies which versions of a key a response returned. Pass it to the next write of the key to supersede
 * exactly those versions. Pass it to a read as `minContext` to get a state that is at least as recent as those versions. A context
 * is valid only for one key in one cluster. You can store it or send it to another process as text, but don't parse its contents.
 */
export class Context {
  readonly #bytes: Uint8Array;

  private constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  /** Creates a context from {@link Context.bytes}. */
  static fromBytes(bytes: Uint8Array): Context {
    // Copy explicitly, because a Buffer's `slice` shares its memory.
    return new Context(new Uint8Array(bytes));
  }

  /** Parses the output of {@link Context.toString}. */
  static parse(text: string): Context {
    return new Context(Buffer.from(text, 'base64url'));
  }

  /** The raw token, at most 4 KiB. Don't modify it. */
  get bytes(): Uint8Array {
    return this.#bytes;
  }

  /** Reports whether two tokens are identical. Different tokens can still cover the same versions. */
  equals(other: Context): boolean {
    return Buffer.compare(this.#bytes, other.#bytes) === 0;
  }

  /** Returns the token in base64url, which is safe for headers and URLs. */
  toString(): string {
    return Buffer.from(this.#bytes).toString('base64url');
  }

  /** Makes `JSON.stringify` output the same string as {@link Context.toString}. */
  toJSON(): string {
    return this.toString();
  }
}
