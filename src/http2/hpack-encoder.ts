/**
 * Encodes header blocks (RFC 7541). The fields of a successful response are added to the client's dynamic table once, and take one
 * byte each after that. All other fields are sent as literals without indexing.
 */

import { staticTable, tableBytesMax } from './hpack-table.ts';

export type Field = readonly [name: string, value: string];

/**
 * Frequently sent header fields. Keep them few and short, because all of a server's `RepeatedFields` together must fit in a
 * client's dynamic table.
 */
export class RepeatedFields {
  readonly fields: readonly Field[];

  constructor(fields: readonly Field[]) {
    this.fields = fields;
  }
}

/** A block from `encodeFields`, or fields that are encoded at send time. */
export type HeaderBlock = Buffer | RepeatedFields;

/** A table size update to 0 (6.3). */
const emptyTable = Buffer.from([0x20]);

/** Blocks must be sent in the order in which they were encoded. */
export class HpackEncoder {
  /** The client's dynamic table, oldest entry first. It holds only repeated fields, so nothing is ever evicted. */
  #indexed: string[] = [];
  #mayIndex = true;
  #encoded = new Map<RepeatedFields, Buffer>();
  /** A pending table size update, which must start the next block. */
  #resize: Buffer | undefined;

  /** Applies the client's SETTINGS_HEADER_TABLE_SIZE. */
  limitTable(bytes: number): void {
    if (bytes >= tableBytesMax) return;
    // 4.2: the next block must start with a size update. Shrink the table to zero and stop using it.
    this.#resize = emptyTable;
    this.#mayIndex = false;
    this.#indexed = [];
    this.#encoded.clear();
  }

  encode(block: HeaderBlock): Buffer {
    const encoded = block instanceof RepeatedFields ? this.#repeated(block) : block;
    if (this.#resize === undefined) return encoded;
    const resized = Buffer.concat([this.#resize, encoded]);
    this.#resize = undefined;
    return resized;
  }

  #repeated(block: RepeatedFields): Buffer {
    const known = this.#encoded.get(block);
    if (known !== undefined) return known;
    const before = this.#indexed.length;
    const parts = block.fields.map((field) => this.#field(field));
    const encoded = Buffer.concat(parts);
    // New entries shift all indexes, which invalidates the cached blocks and makes this block unsafe to cache.
    if (this.#indexed.length > before) this.#encoded.clear();
    // The copy keeps the connection from holding on to a slab of the buffer pool.
    else this.#encoded.set(block, Buffer.from(new Uint8Array(encoded).buffer));
    return encoded;
  }

  #field(field: Field): Buffer {
    const text = keyOf(field);
    if (!this.#mayIndex || staticIndexes.has(text)) return encodeField(field);
    const place = this.#indexed.indexOf(text);
    if (place >= 0) {
      const writer = new BlockWriter();
      writer.integer(0x80, 0x7f, staticTable.length + this.#indexed.length - place);
      return writer.finish();
    }
    this.#indexed.push(text);
    return encodeField(field, 0x40, 0x3f);
  }
}

/** Encodes a block without changing the dynamic table. */
export function encodeFields(fields: readonly Field[]): Buffer {
  return Buffer.concat(fields.map((field) => encodeField(field)));
}

const staticIndexes = new Map<string, number>();
const staticNames = new Map<string, number>();
staticTable.forEach(({ name, value }, place) => {
  if (value !== '') staticIndexes.set(keyOf([name, value]), place + 1);
  if (!staticNames.has(name)) staticNames.set(name, place + 1);
});

function keyOf([name, value]: Field): string {
  return `${name}=${value}`;
}

/**
 * Encodes a field as an index (6.1) if it is in the static table, and otherwise as a literal (6.2). By default, a literal is not
 * added to the dynamic table.
 */
function encodeField(field: Field, pattern = 0x00, prefix = 0x0f): Buffer {
  const [name, value] = field;
  const writer = new BlockWriter();
  const whole = staticIndexes.get(keyOf(field));
  if (whole !== undefined) writer.integer(0x80, 0x7f, whole);
  else {
    const nameIndex = staticNames.get(name) ?? 0;
    writer.integer(pattern, prefix, nameIndex);
    if (nameIndex === 0) writer.text(name);
    writer.text(value);
  }
  return writer.finish();
}

class BlockWriter {
  readonly #parts: Buffer[] = [];

  /** Writes an integer (5.1). */
  integer(pattern: number, prefix: number, value: number): void {
    const bytes: number[] = [];
    if (value < prefix) bytes.push(pattern | value);
    else {
      bytes.push(pattern | prefix);
      let rest = value - prefix;
      for (; rest >= 128; rest = Math.floor(rest / 128)) bytes.push((rest % 128) | 128);
      bytes.push(rest);
    }
    this.#parts.push(Buffer.from(bytes));
  }

  /** Writes a string literal (5.2). Huffman coding isn't needed, because frequent fields are sent by index. */
  text(text: string): void {
    this.integer(0x00, 0x7f, text.length);
    this.#parts.push(Buffer.from(text, 'latin1'));
  }

  finish(): Buffer {
    return Buffer.concat(this.#parts);
  }
}
