/**
 * Converts compact ProtoJSON straight to the binary encoding, several times faster than the protobuf library. It accepts only the exact
 * form that an export writes for plain values: fields in order, and no spaces, escapes or maps. The library handles everything else, and
 * reports all errors.
 */

import { type DescField, type DescMessage, ScalarType } from '@bufbuild/protobuf';

/** Reads one value at the current position and writes it with its tag. Returns false if the value isn't in the supported form. */
type Convert = (input: Conversion) => boolean;

interface Field {
  /** The field's name as it appears in the text, such as `"key":`. */
  readonly label: string;
  readonly isInOneof: boolean;
  readonly convert: Convert;
}

const [varintType, fixed64Type, lengthType] = [0, 1, 2];
const textLengthMax = 256 * 1024;
/** No character takes more than three bytes, and no number takes more bytes than that for each character of its field. */
const output = Buffer.allocUnsafe(3 * textLengthMax);

const plainText = /"[ !#-[\]-~]*"/y;
const base64Text = /"[A-Za-z0-9+/]*={0,2}"/y;
const numberText = /"[1-9]\d{0,15}"|[1-9]\d{0,8}/y;
const timeText = /"2\d{3}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?Z"/y;
const wholeSecondsLength = '2027-01-31T12:00:00'.length;

/** Returns a function that encodes a message, or returns `undefined` if the text isn't in the supported form. */
export function compactJsonEncoder(schema: DescMessage): (text: string) => Uint8Array | undefined {
  const fields = fieldsOf(schema);
  return (text) => {
    if (text.length > textLengthMax) return undefined;
    const input = new Conversion(text);
    if (!input.message(fields) || input.at < text.length) return undefined;
    const bytes = Buffer.allocUnsafe(input.written);
    output.copy(bytes, 0, 0, input.written);
    return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
  };
}

function fieldsOf({ fields }: DescMessage): readonly Field[] {
  return fields
    .toSorted((a, b) => a.number - b.number)
    .flatMap((field) => {
      const one = converterOf(field);
      if (one === undefined) return [];
      const convert: Convert = field.fieldKind === 'list' ? (input) => input.list(one) : one;
      return [{ label: `"${field.jsonName}":`, isInOneof: field.oneof !== undefined, convert }];
    });
}

function converterOf({ fieldKind, message, scalar, number }: DescField): Convert | undefined {
  // A map is the only way in which a record's messages nest recursively.
  if (fieldKind === 'map') return undefined;
  if (message?.typeName === 'google.protobuf.Timestamp') return (input) => input.timestamp(number);
  if (message?.typeName.startsWith('kindred.') === true) {
    const fields = fieldsOf(message);
    return (input) => {
      const start = input.open(number);
      return input.message(fields) && input.close(start);
    };
  }
  if (scalar === ScalarType.STRING) return (input) => input.string(number, plainText, 'latin1');
  if (scalar === ScalarType.BYTES) return (input) => input.string(number, base64Text, 'base64');
  if (scalar === ScalarType.UINT32 || scalar === ScalarType.UINT64 || scalar === ScalarType.FIXED64)
    return (input) => input.number(number, scalar);
  return undefined;
}

class Conversion {
  readonly #text: string;
  at = 0;
  written = 0;

  constructor(text: string) {
    this.#text = text;
  }

  message(fields: readonly Field[]): boolean {
    if (!this.#skip('{')) return false;
    if (this.#skip('}')) return true;
    let hasOneof = false;
    for (const { label, isInOneof, convert } of fields) {
      if (!this.#skip(label)) continue;
      if ((isInOneof && hasOneof) || !convert(this)) return false;
      hasOneof ||= isInOneof;
      if (!this.#skip(',')) return this.#skip('}');
    }
    return false;
  }

  list(convert: Convert): boolean {
    if (!this.#skip('[')) return false;
    do if (!convert(this)) return false;
    while (this.#skip(','));
    return this.#skip(']');
  }

  string(field: number, pattern: RegExp, encoding: 'latin1' | 'base64'): boolean {
    const text = this.#take(pattern);
    if (text === undefined || (encoding === 'base64' && text.length % 4 !== 0)) return false;
    const start = this.open(field);
    this.written += output.write(text, this.written, encoding);
    return this.close(start);
  }

  number(field: number, type: ScalarType): boolean {
    const value = Number(this.#take(numberText));
    if (!(value < (type === ScalarType.UINT32 ? 2 ** 32 : 2 ** 53))) return false;
    this.#varint(field * 8 + (type === ScalarType.FIXED64 ? fixed64Type : varintType));
    if (type === ScalarType.FIXED64) {
      output.writeUInt32LE(value % 2 ** 32, this.written);
      this.written = output.writeUInt32LE(Math.floor(value / 2 ** 32), this.written + 4);
    } else this.#varint(value);
    return true;
  }

  timestamp(field: number): boolean {
    const text = this.#take(timeText);
    if (text === undefined) return false;
    const ms = Date.parse(`${text.slice(0, wholeSecondsLength)}Z`);
    if (Number.isNaN(ms)) return false;
    const nanos = Number(text.slice(wholeSecondsLength + 1, -1).padEnd(9, '0'));
    const start = this.open(field);
    this.#varint(1 * 8 + varintType);
    this.#varint(ms / 1000);
    if (nanos > 0) {
      this.#varint(2 * 8 + varintType);
      this.#varint(nanos);
    }
    return this.close(start);
  }

  /** Starts a length-delimited field, and returns the offset of its content. It reserves one byte for the length. */
  open(field: number): number {
    this.#varint(field * 8 + lengthType);
    return ++this.written;
  }

  /** Writes the length, and moves the content if the length needs more than one byte. */
  close(start: number): true {
    const length = this.written - start;
    const extra = length < 2 ** 7 ? 0 : length < 2 ** 14 ? 1 : 2;
    if (extra > 0) output.copyWithin(start + extra, start, this.written);
    this.written = start - 1;
    this.#varint(length);
    this.written += length;
    return true;
  }

  #skip(expected: string): boolean {
    if (!this.#text.startsWith(expected, this.at)) return false;
    this.at += expected.length;
    return true;
  }

  /** Consumes a match of the sticky pattern, and returns it without its quotes. */
  #take(pattern: RegExp): string | undefined {
    const { at } = this;
    pattern.lastIndex = at;
    if (!pattern.test(this.#text)) return undefined;
    this.at = pattern.lastIndex;
    const quotes = this.#text[at] === '"' ? 1 : 0;
    return this.#text.slice(at + quotes, this.at - quotes);
  }

  #varint(value: number): void {
    let rest = value;
    for (; rest >= 128; rest = Math.floor(rest / 128)) output[this.written++] = (rest % 128) | 128;
    output[this.written++] = rest;
  }
}
