/**
 * The subset of HPACK (RFC 7541) that a load generator needs. Like a real client, it sends each request header once and then refers
 * to it by index. In responses, it only searches for the bytes of `grpc-status`. That works because the connection advertises a
 * dynamic table size of 0, so every response contains the literal field.
 */

import { unescape as percentDecoded } from 'node:querystring';
import { varint } from './worker.ts';

export type HeaderFields = readonly (readonly [name: string, value: string])[];

/** Complete fields in the static table, which are encoded as one byte. */
const wholeStatic = new Map([
  [':method POST', 3],
  [':scheme http', 6],
]);
/** Field names in the static table. */
const nameStatic = new Map([
  [':authority', 1],
  [':path', 4],
  ['content-type', 31],
]);
const staticEntries = 61;

/** The header encoder for one connection. */
export class HeaderEncoder {
  readonly #insertedAt = new Map<string, number>();
  readonly #blocks = new Map<HeaderFields, { readonly inserted: number; readonly block: Buffer }>();

  /** Encodes `fields`, in only a few bytes after the first call. Every returned block must be sent, in call order. */
  block(fields: HeaderFields): Buffer {
    const known = this.#blocks.get(fields);
    // Every insertion shifts the indexes of all fields.
    if (known?.inserted === this.#insertedAt.size) return known.block;
    const before = this.#insertedAt.size;
    const block = Buffer.concat(fields.map(([name, value]) => this.#field(name, value)));
    if (this.#insertedAt.size === before) this.#blocks.set(fields, { inserted: before, block });
    return block;
  }

  #field(name: string, value: string): Buffer {
    const field = `${name} ${value}`;
    const whole = wholeStatic.get(field);
    if (whole !== undefined) return Buffer.from([0x80 | whole]);
    const insertedAt = this.#insertedAt.get(field);
    // The newest entry has the lowest index.
    if (insertedAt !== undefined) {
      return Buffer.from([0x80 | (staticEntries + this.#insertedAt.size - insertedAt)]);
    }
    this.#insertedAt.set(field, this.#insertedAt.size);
    const index = nameStatic.get(name);
    return Buffer.concat([
      Buffer.from([0x40 | (index ?? 0)]),
      ...(index === undefined ? [literal(name)] : []),
      literal(value),
    ]);
  }
}

/** Encodes a string of at most 126 bytes without Huffman coding. */
function literal(text: string): Buffer {
  const bytes = Buffer.from(text, 'latin1');
  if (bytes.length > 126) throw new Error(`header is ${bytes.length} bytes long, but the limit is 126`);
  return Buffer.concat([Buffer.from([bytes.length]), bytes]);
}

/** Huffman codes for only the characters that are needed. */
const huffmanBits: Readonly<Record<string, string>> = {
  '-': '010110',
  '0': '00000',
  '1': '00001',
  '2': '00010',
  '3': '011001',
  '4': '011010',
  '5': '011011',
  '6': '011100',
  '7': '011101',
  '8': '011110',
  '9': '011111',
  a: '00011',
  c: '00100',
  g: '100110',
  p: '101011',
  r: '101100',
  s: '01000',
  t: '01001',
  u: '101101',
};

const statusName = Buffer.from('grpc-status', 'latin1');
/** `grpc-status` in the Huffman code of RFC 7541, appendix B, which is how most servers send it. */
const statusNameHuffman = huffman('grpc-status');

/** Returns the gRPC status code in a trailer block, or `undefined` if there is none. */
export function grpcStatus(block: Buffer): number | undefined {
  for (const name of [statusNameHuffman, statusName]) {
    const at = block.indexOf(name);
    if (at === -1) continue;
    const length = block[at + name.length] as number;
    const value = block.subarray(at + name.length + 1, at + name.length + 1 + (length & 0x7f));
    const code = (length & 0x80) === 0 ? Number(value.toString('latin1')) : codeOfHuffman(value);
    if (code !== undefined && Number.isInteger(code)) return code;
  }
  return undefined;
}

const statusCodes = Array.from({ length: 17 }, (_, code) => ({ code, bytes: huffman(String(code)) }));

function codeOfHuffman(value: Buffer): number | undefined {
  return statusCodes.find(({ bytes }) => bytes.equals(value))?.code;
}

function huffman(text: string): Buffer {
  let bits = [...text].map((letter) => huffmanBits[letter]).join('');
  // Pad with ones, which are the prefix of the EOS symbol.
  bits = bits.padEnd(Math.ceil(bits.length / 8) * 8, '1');
  return Buffer.from(bits.match(/.{8}/g)?.map((byte) => Number.parseInt(byte, 2)) ?? []);
}

const messageName = Buffer.from('\x0cgrpc-message');

/** Returns `grpc-message` unless it is absent or Huffman-coded. Kindred's own transport sends it as plain text. */
export function grpcMessage(block: Buffer): string | undefined {
  const nameAt = block.indexOf(messageName);
  const lengthAt = nameAt + messageName.length;
  const short = block[lengthAt];
  if (nameAt < 0 || short === undefined || short > 0x7f) return undefined;
  const [more, from] = short === 0x7f ? varint(block, lengthAt + 1) : [0, lengthAt + 1];
  return percentDecoded(block.toString('latin1', from, from + short + more));
}
