/** A request that is encoded once. Each call copies the bytes and patches in its key and value. */

import { randomBytes } from 'node:crypto';
import type { UnaryRequest } from './requests.ts';

/** All keys have the same length: `key-` followed by digits. */
const keyPrefix = 'key-';
const keyDigits = 14;
/** Each value size has its own key range, so a read always finds a value of the expected size. */
const keysPerSize = 100_000_000;
export const keyPlaceholder: string = keyPrefix + '0'.repeat(keyDigits);
const placeholderBytes = Buffer.from(keyPlaceholder);
/** Values are slices of an incompressible pool, so they differ without the cost of generating random data. */
const poolBytes = 4 * 1024 * 1024;
const pool = randomBytes(poolBytes);

/** Returns the name of key number `key` in the range for this value size. */
export function keyName(valueBytes: number, key: number): string {
  return keyPrefix + String(valueBytes * keysPerSize + key).padStart(keyDigits, '0');
}

export class RequestTemplate {
  readonly path: string;
  readonly #message: Buffer;
  readonly #keyAt: number;
  readonly #valueAt: number;
  readonly #valueBytes: number;
  readonly #firstKey: number;

  /** `request` must use `keyPlaceholder` as its key, and `value` (if given) as its value. `valueBytes` selects the key range. */
  constructor(
    request: UnaryRequest,
    { valueBytes, value }: { readonly valueBytes: number; readonly value?: Uint8Array },
  ) {
    this.path = request.path;
    this.#firstKey = valueBytes * keysPerSize;
    this.#message = Buffer.from(request.message);
    this.#keyAt = this.#message.indexOf(placeholderBytes);
    this.#valueBytes = value?.length ?? 0;
    this.#valueAt = value === undefined ? -1 : this.#message.indexOf(value);
  }

  get bytes(): number {
    return this.#message.length;
  }

  /** Writes the message for key number `key` into `target`, with a new value. */
  write(target: Buffer, at: number, key: number): void {
    this.#message.copy(target, at);
    if (this.#keyAt >= 0) {
      let left = this.#firstKey + key;
      for (let digit = at + this.#keyAt + placeholderBytes.length - 1; left > 0; digit--) {
        target[digit] = 48 + (left % 10);
        left = Math.floor(left / 10);
      }
    }
    if (this.#valueBytes > 0) {
      const from = Math.floor(Math.random() * (poolBytes - this.#valueBytes));
      pool.copy(target, at + this.#valueAt, from, from + this.#valueBytes);
    }
  }
}
