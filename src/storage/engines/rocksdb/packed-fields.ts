/**
 * Packs keys and values into one buffer, which is far cheaper to pass between threads than one array for each. A field is its
 * length (4 bytes) followed by its bytes. The front log stores this format, so it must not change.
 */

import type { EngineOperation } from '../../engine.ts';

const fieldHeaderBytes = 4;
const absentLength = -1;

/** Returns the size of the operations after `FieldWriter.addOperations`. */
export function packedBytes(operations: readonly EngineOperation[]): number {
  let bytes = 0;
  for (const each of operations)
    bytes += 2 * fieldHeaderBytes + each.key.length + (each.kind === 'put' ? each.value.length : 0);
  return bytes;
}

/** Unpacks the operations of `FieldWriter.addOperations`, which must fill their buffer. A delete has no value. */
export function entriesOfFields(packed: Uint8Array): { key: Uint8Array; value: Uint8Array | undefined }[] {
  const entries = [];
  for (const reader = new FieldReader(packed.buffer); !reader.atEnd; )
    entries.push({ key: reader.take(), value: reader.takeOptional() });
  return entries;
}

export class FieldWriter {
  readonly #allocate: (bytes: number) => ArrayBufferLike;
  #bytes: Uint8Array = new Uint8Array(0);
  #view: DataView = new DataView(this.#bytes.buffer);
  #length = 0;

  constructor(allocate: (bytes: number) => ArrayBufferLike = (bytes) => new ArrayBuffer(bytes)) {
    this.#allocate = allocate;
  }

  /** The writer replaces its buffer whenever it needs a larger one. */
  get buffer(): ArrayBufferLike {
    return this.#bytes.buffer;
  }

  get length(): number {
    return this.#length;
  }

  add(field: Uint8Array | undefined): void {
    const start = this.#length + fieldHeaderBytes;
    const end = start + (field?.length ?? 0);
    if (end > this.#bytes.length) this.#grow(Math.max(end, 2 * this.#bytes.length));
    this.#view.setInt32(this.#length, field?.length ?? absentLength);
    if (field !== undefined) this.#bytes.set(field, start);
    this.#length = end;
  }

  /** Adds the key and the value of each operation. The value of a delete is absent. */
  addOperations(operations: readonly EngineOperation[]): void {
    for (const operation of operations) {
      this.add(operation.key);
      this.add(operation.kind === 'put' ? operation.value : undefined);
    }
  }

  clear(): void {
    this.#length = 0;
  }

  copy(): Uint8Array<ArrayBuffer> {
    return this.#bytes.slice(0, this.#length);
  }

  #grow(capacity: number): void {
    const bytes = new Uint8Array(this.#allocate(capacity));
    bytes.set(this.#bytes);
    this.#bytes = bytes;
    this.#view = new DataView(bytes.buffer);
  }
}

export class FieldReader {
  readonly #buffer: ArrayBufferLike;
  readonly #view: DataView;
  readonly #length: number;
  #at = 0;

  constructor(buffer: ArrayBufferLike, length: number = buffer.byteLength) {
    this.#buffer = buffer;
    this.#view = new DataView(buffer);
    this.#length = length;
  }

  get atEnd(): boolean {
    return this.#at >= this.#length;
  }

  /** Returns a view of the next field, which must not be absent. */
  take(): Uint8Array {
    const length = this.#view.getInt32(this.#at);
    const field = new Uint8Array(this.#buffer, this.#at + fieldHeaderBytes, length);
    this.#at += fieldHeaderBytes + length;
    return field;
  }

  takeOptional(): Uint8Array | undefined {
    if (this.#view.getInt32(this.#at) !== absentLength) return this.take();
    this.#at += fieldHeaderBytes;
    return undefined;
  }
}
