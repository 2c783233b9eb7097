/** Decodes header blocks (RFC 7541, sections 5 and 6). */

import { ConnectionError, errorCodes } from './frame.ts';
import { HeaderField } from './header-field.ts';
import { decodeHuffman } from './hpack-huffman.ts';
import { DynamicTable, staticTable, tableBytesMax } from './hpack-table.ts';

/** SETTINGS_MAX_HEADER_LIST_SIZE. Each field counts as its length plus 32 bytes. */
export const listBytesMax: number = 64 * 1024;
export const fieldsMax = 128;

/** A small block can expand to a huge list by repeatedly referencing a long field, so don't join or copy the fields of such a list. */
export function isTooLarge(fields: readonly HeaderField[]): boolean {
  return fields.length > fieldsMax || fields.reduce((bytes, { size }) => bytes + size, 0) > listBytesMax;
}

export class HpackDecoder {
  readonly #table = new DynamicTable();
  /** Incremented on every change to the dynamic table. After such a change, the same bytes may decode to different fields. */
  generation = 0;
  #bytes: Buffer = Buffer.allocUnsafe(0);
  #at = 0;
  #end = 0;

  /**
   * Decodes a complete block, or returns undefined if it exceeds the limits. An oversized block is still decoded, to keep the
   * dynamic table in sync with the peer. Throws ConnectionError if the block is malformed.
   */
  decode(bytes: Buffer, start: number, end: number): HeaderField[] | undefined {
    const fields = this.decodeAll(bytes, start, end);
    return isTooLarge(fields) ? undefined : fields;
  }

  /** Like `decode`, but ignores the limits. The result has at most one field for each byte of the block. */
  decodeAll(bytes: Buffer, start: number, end: number): HeaderField[] {
    this.#bytes = bytes;
    this.#at = start;
    this.#end = end;
    const fields: HeaderField[] = [];
    while (this.#at < end) {
      const first = bytes[this.#at] as number;
      if ((first & 0xe0) === 0x20) {
        // 4.2: a table size update must precede the fields.
        if (fields.length > 0) throw compressionError('table size update after a header field');
        this.#resize();
        continue;
      }
      fields.push(first >= 0x80 ? this.#indexed() : this.#literal(first));
    }
    return fields;
  }

  /** Reads a dynamic table size update (6.3). */
  #resize(): void {
    const bytesMax = this.#integer(0x1f);
    if (bytesMax > tableBytesMax) throw compressionError('table size exceeds the limit');
    this.#table.resize(bytesMax);
    this.generation++;
  }

  /** Reads an indexed header field (6.1). */
  #indexed(): HeaderField {
    return this.#fieldAt(this.#integer(0x7f));
  }

  /**
   * Reads a literal header field, with or without indexing (6.2). The never-indexed flag matters only to
   * proxies.
   */
  #literal(first: number): HeaderField {
    const isAdded = first >= 0x40;
    const index = this.#integer(isAdded ? 0x3f : 0x0f);
    const name = index === 0 ? this.#text() : this.#fieldAt(index).name;
    const field = new HeaderField(name, this.#text());
    if (isAdded) {
      this.#table.add(field);
      this.generation++;
    }
    return field;
  }

  #fieldAt(index: number): HeaderField {
    const field =
      index <= staticTable.length ? staticTable[index - 1] : this.#table.at(index - staticTable.length - 1);
    if (field === undefined) throw compressionError('invalid table index');
    return field;
  }

  /** Reads an integer (5.1). No valid value here needs more than 28 bits. */
  #integer(prefix: number): number {
    let value = this.#byte() & prefix;
    if (value < prefix) return value;
    for (let shift = 0; shift <= 21; shift += 7) {
      const byte = this.#byte();
      value += (byte & 0x7f) << shift;
      if (byte < 0x80) return value;
    }
    throw compressionError('integer is too large');
  }

  /** Reads a string literal (5.2). */
  #text(): string {
    if (this.#at >= this.#end) throw compressionError('truncated header block');
    const isHuffman = (this.#bytes[this.#at] as number) >= 0x80;
    const length = this.#integer(0x7f);
    const start = this.#at;
    const end = start + length;
    if (end > this.#end) throw compressionError('string length exceeds the header block');
    this.#at = end;
    if (!isHuffman) return this.#bytes.toString('latin1', start, end);
    const most = Math.ceil((length * 8) / 5);
    if (most > scratch.length) scratch = Buffer.allocUnsafe(most);
    const decoded = decodeHuffman(this.#bytes, start, end, scratch);
    if (decoded < 0) throw compressionError('invalid Huffman code');
    return scratch.toString('latin1', 0, decoded);
  }

  #byte(): number {
    if (this.#at >= this.#end) throw compressionError('truncated header block');
    return this.#bytes[this.#at++] as number;
  }
}

/** Shared by all connections, because only one string is decoded at a time. */
let scratch = Buffer.allocUnsafe(4096);

function compressionError(message: string): ConnectionError {
  return new ConnectionError(errorCodes.compression, message);
}
