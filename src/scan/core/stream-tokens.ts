/**
 * Tokens that let clients resume a stream on any node. They all have this layout:
 *
 *     u8          format
 *     8 bytes     scope: a hash of the stream's target and the cluster ID
 *     payload     the position, encoded by its `TokenForm`
 *     u32         CRC-32 of everything before it
 */

import {
  ByteMeter,
  ByteReader,
  type ByteSink,
  ByteWriter,
  type Crc32,
  MalformedError,
} from '../../core/binary.ts';
import { equalBytes } from '../../core/bytes.ts';
import { grouped, invalid } from '../../core/failure.ts';

/** The encoding of a position. Clients can keep tokens indefinitely, so a new encoding needs a new format number. */
export interface TokenForm<Place> {
  readonly format: number;
  /** Longer tokens are rejected without being parsed. */
  readonly bytesMax: number;
  readonly write: (place: Place, sink: ByteSink) => void;
  /** Throws MalformedError if the encoding is invalid. */
  readonly read: (reader: ByteReader) => Place;
  /** The fallback position for a token whose format number doesn't match. If undefined, such tokens are rejected. */
  readonly otherwise?: Place;
}

const scopeLength = 8;
const crcLength = 4;

/** Encodes and decodes one cluster's tokens for one kind of stream. */
export class StreamTokens<Place> {
  readonly #form: TokenForm<Place>;
  readonly #clusterId: Uint8Array;
  readonly #digest64: (bytes: Uint8Array) => Uint8Array;
  readonly #crc32: Crc32;

  /** `clusterId` is UTF-8, and `digest64` returns the eight bytes of xxh64. */
  constructor(
    form: TokenForm<Place>,
    clusterId: Uint8Array,
    digest64: (bytes: Uint8Array) => Uint8Array,
    crc32: Crc32,
  ) {
    this.#form = form;
    this.#clusterId = clusterId;
    this.#digest64 = digest64;
    this.#crc32 = crc32;
  }

  /**
   * Hashes `target` and the cluster ID into the scope to pass to `encode` and `decode`. A token is valid only for requests with the
   * same `target`.
   */
  scopeOf(target: Uint8Array): Uint8Array {
    const bound = new Uint8Array(this.#clusterId.length + 1 + target.length);
    bound.set(this.#clusterId);
    bound.set(target, this.#clusterId.length + 1);
    return this.#digest64(bound);
  }

  encode(place: Place, scope: Uint8Array): Uint8Array {
    const { format, write } = this.#form;
    const meter = new ByteMeter();
    write(place, meter);
    const writer = new ByteWriter(1 + scopeLength + meter.length + crcLength);
    writer.u8(format);
    writer.raw(scope);
    write(place, writer);
    writer.u32(this.#crc32(writer.bytes.subarray(0, writer.length)));
    return writer.bytes;
  }

  /** Throws an OperationError that names the request's `field` if the token is invalid. */
  decode(token: Uint8Array, scope: Uint8Array, field: string): Place {
    const { format, bytesMax, read, otherwise } = this.#form;
    const reject = (problem: string): Error =>
      invalid(field, `${problem}. Start again without a token`, 'resume-invalid');
    if (token.length > bytesMax)
      throw reject(`has ${grouped(token.length)} bytes; the limit is ${grouped(bytesMax)} bytes`);
    const end = token.length - crcLength;
    if (end < 1 + scopeLength || new ByteReader(token, end).u32() !== this.#crc32(token.subarray(0, end)))
      throw reject('is corrupt');
    const reader = new ByteReader(token, 0, end);
    const isKnown = reader.u8() === format;
    if (!equalBytes(reader.view(scopeLength), scope))
      throw reject('belongs to a different request or to another cluster');
    if (!isKnown) {
      if (otherwise === undefined) throw reject('comes from another release');
      return otherwise;
    }
    try {
      const place = read(reader);
      if (reader.remaining === 0) return place;
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
    }
    throw reject('is corrupt');
  }
}
