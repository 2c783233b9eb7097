/**
 * A single-pass codec for `GossipRequest` and `GossipResponse` in peer.proto. `gossip-codec.test.ts` checks it against the
 * generated code. In a large cluster, a node exchanges the digests of a thousand members every second, and usually nothing has
 * changed. Received digests are therefore compared with this node's digests as raw bytes, and decoded only if they differ.
 */

import { MalformedError } from '../../core/binary.ts';
import { Hello, HelloReply } from '../../gen/kindred/peer/v1/peer.ts';
import { FrameWriter } from '../../peer-link/frame-writer.ts';
import {
  deltaOverheadBytes,
  digestBytes,
  entriesMax,
  entryBytes,
  keyBytesMax,
  type MemberDelta,
  type MemberDigest,
  type StateEntry,
  utf8Bytes,
  valueBytesMax,
} from '../core/gossip-message.ts';

/** A frame in either direction. Its digests are still encoded (see {@link GossipCodec.decodeDigests}). */
export interface GossipFrame<Handshake> {
  readonly hello?: Handshake | undefined;
  readonly digests?: Uint8Array | undefined;
  readonly deltas?: readonly MemberDelta[] | undefined;
}

/** Frames with more members than this are rejected. No cluster is this large. */
const membersMax = 16_384;
/** Limits on interning the strings that many entries share, such as keys, zones and versions. */
const sharedMax = 1_024;
const sharedCharactersMax = 32;

/** Encodes and decodes gossip frames. Known member names are matched as raw bytes, which avoids UTF-8 decoding. */
export class GossipCodec {
  /** The member IDs, sorted in the usual digest order. `#names` holds the same IDs as concatenated UTF-8. */
  #nodes: readonly string[] = [];
  #names: Uint8Array = new Uint8Array();
  /** The offset in `#names` at which each name ends. */
  #nameEnds: Uint32Array = new Uint32Array();
  readonly #shared = new Map<string, string>();

  constructor(members: readonly string[]) {
    this.setMembers(members);
  }

  setMembers(members: readonly string[]): void {
    this.#nodes = [...members].sort();
    this.#names = Buffer.from(this.#nodes.join(''));
    let end = 0;
    this.#nameEnds = Uint32Array.from(this.#nodes, (node) => {
      end += utf8Bytes(node);
      return end;
    });
  }

  /** Encodes the body of a `Digests` message. */
  encodeDigests(digests: readonly MemberDigest[]): Uint8Array {
    let size = 0;
    for (const digest of digests) size += digestBytes(digest);
    const writer = new FrameWriter(size);
    for (const { node, generation, version } of digests.toReversed()) {
      const end = writer.at;
      writer.number(3, version);
      writer.number(2, generation);
      writer.text(1, node);
      writer.close(1, end);
    }
    return writer.finish();
  }

  /** Throws MalformedError. */
  decodeDigests(bytes: Uint8Array): readonly MemberDigest[] {
    const reader = new FrameReader(bytes);
    const digests: MemberDigest[] = [];
    let expected = 0;
    while (reader.more()) {
      if (!reader.field(1, lengthDelimited)) continue;
      if (digests.length === membersMax) throw new MalformedError('digests for too many members');
      const outer = reader.enter();
      let node = '';
      let generation = 0;
      let version = 0;
      while (reader.more()) {
        if (reader.field(1, lengthDelimited)) {
          const from = expected === 0 ? 0 : this.#nameEnds[expected - 1];
          const to = this.#nameEnds[expected];
          if (from !== undefined && to !== undefined && reader.skipIf(this.#names, from, to)) {
            node = this.#nodes[expected] as string;
          } else {
            node = reader.text(keyBytesMax);
            expected = Math.max(0, this.#nodes.indexOf(node));
          }
          expected++;
        } else if (reader.field(2, varint)) generation = reader.number();
        else if (reader.field(3, varint)) version = reader.number();
      }
      reader.leave(outer);
      digests.push({ node, generation, version });
    }
    return digests;
  }

  encodeRequest({ hello, digests, deltas }: GossipFrame<Hello>): Uint8Array {
    const handshake = hello === undefined ? undefined : Hello.encode(hello).finish();
    return encodeFrame(handshake, digests, deltas);
  }

  /** Encodes a response. Its `digests` field identifies the entries that the responding node wants. */
  encodeResponse({ hello, digests, deltas }: GossipFrame<HelloReply>): Uint8Array {
    const handshake = hello === undefined ? undefined : HelloReply.encode(hello).finish();
    return encodeFrame(handshake, deltas, digests);
  }

  /** Throws MalformedError. */
  decodeRequest(frame: Uint8Array): GossipFrame<Hello> {
    const { handshake, second, third } = fieldsOf(frame);
    return {
      hello: handshake === undefined ? undefined : handshakeOf(Hello, handshake),
      digests: second,
      deltas: third === undefined ? undefined : this.#decodeDeltas(third),
    };
  }

  /** Throws MalformedError. */
  decodeResponse(frame: Uint8Array): GossipFrame<HelloReply> {
    const { handshake, second, third } = fieldsOf(frame);
    return {
      hello: handshake === undefined ? undefined : handshakeOf(HelloReply, handshake),
      digests: third,
      deltas: second === undefined ? undefined : this.#decodeDeltas(second),
    };
  }

  #decodeDeltas(bytes: Uint8Array): readonly MemberDelta[] {
    const reader = new FrameReader(bytes);
    const deltas: MemberDelta[] = [];
    while (reader.more()) {
      if (!reader.field(1, lengthDelimited)) continue;
      if (deltas.length === membersMax) throw new MalformedError('deltas for too many members');
      const outer = reader.enter();
      let node = '';
      let generation = 0;
      const entries: StateEntry[] = [];
      while (reader.more()) {
        if (reader.field(1, lengthDelimited)) node = this.#share(reader.text(keyBytesMax));
        else if (reader.field(2, varint)) generation = reader.number();
        else if (reader.field(3, lengthDelimited)) {
          if (entries.length === entriesMax) throw new MalformedError('too many entries for one member');
          entries.push(this.#decodeEntry(reader));
        }
      }
      reader.leave(outer);
      deltas.push({ node, generation, entries });
    }
    return deltas;
  }

  #decodeEntry(reader: FrameReader): StateEntry {
    const outer = reader.enter();
    let key = '';
    let value = '';
    let version = 0;
    while (reader.more()) {
      if (reader.field(1, lengthDelimited)) key = this.#share(reader.text(keyBytesMax));
      else if (reader.field(2, lengthDelimited)) value = this.#share(reader.text(valueBytesMax));
      else if (reader.field(3, varint)) version = reader.number();
    }
    reader.leave(outer);
    if (key === '' || version === 0) throw new MalformedError('an entry without a key or a version');
    return { key, value, version };
  }

  #share(text: string): string {
    if (text.length > sharedCharactersMax) return text;
    const known = this.#shared.get(text);
    if (known !== undefined) return known;
    if (this.#shared.size >= sharedMax) this.#shared.clear();
    this.#shared.set(text, text);
    return text;
  }
}

const varint = 0;
const lengthDelimited = 2;
/** The size of a tag plus a 32-bit length. */
const fieldHeaderBytesMax = 6;

type Content = Uint8Array | readonly MemberDelta[] | undefined;

/** Encodes fields 1, 2 and 3 of a frame. A field that is present is written even if it is empty. */
function encodeFrame(...fields: readonly [handshake: Content, second: Content, third: Content]): Uint8Array {
  const writer = new FrameWriter(fields.reduce((bytes, content) => bytes + fieldBytesMax(content), 0));
  for (const [index, content] of [...fields.entries()].reverse()) {
    if (content === undefined) continue;
    const end = writer.at;
    if (content instanceof Uint8Array) writer.content(content);
    else for (const delta of content.toReversed()) writeDelta(writer, delta);
    writer.close(index + 1, end);
  }
  return writer.finish();
}

function writeDelta(writer: FrameWriter, { node, generation, entries }: MemberDelta): void {
  const deltaEnd = writer.at;
  for (const { key, value, version } of entries.toReversed()) {
    const entryEnd = writer.at;
    writer.number(3, version);
    writer.text(2, value);
    writer.text(1, key);
    writer.close(3, entryEnd);
  }
  writer.number(2, generation);
  writer.text(1, node);
  writer.close(1, deltaEnd);
}

function fieldBytesMax(content: Content): number {
  if (content === undefined) return 0;
  if (content instanceof Uint8Array) return fieldHeaderBytesMax + content.length;
  let bytes = fieldHeaderBytesMax;
  for (const { node, generation, entries } of content) {
    bytes += deltaOverheadBytes(node, generation);
    for (const entry of entries) bytes += entryBytes(entry);
  }
  return bytes;
}

function fieldsOf(frame: Uint8Array): {
  readonly handshake: Uint8Array | undefined;
  readonly second: Uint8Array | undefined;
  readonly third: Uint8Array | undefined;
} {
  const reader = new FrameReader(frame);
  let handshake: Uint8Array | undefined;
  let second: Uint8Array | undefined;
  let third: Uint8Array | undefined;
  while (reader.more()) {
    if (reader.field(1, lengthDelimited)) handshake = reader.view();
    else if (reader.field(2, lengthDelimited)) second = reader.view();
    else if (reader.field(3, lengthDelimited)) third = reader.view();
  }
  return { handshake, second, third };
}

function handshakeOf<T>(message: { decode(bytes: Uint8Array): T }, bytes: Uint8Array): T {
  try {
    return message.decode(bytes);
  } catch (cause) {
    throw new MalformedError('a handshake that cannot be decoded', { cause });
  }
}

const utf8 = new TextDecoder('utf-8', { fatal: true });

/** Reads protobuf in place, skipping the fields that the caller doesn't request. */
class FrameReader {
  readonly #bytes: Uint8Array;
  #at = 0;
  #end: number;
  /** The tag of the current field, or 0 once the caller has consumed that field. */
  #tag = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
    this.#end = bytes.length;
  }

  /** Returns true if the message has another field. Skips the previous field if it wasn't read. */
  more(): boolean {
    if (this.#tag !== 0) this.#skip();
    if (this.#at === this.#end) return false;
    this.#tag = this.#varint();
    if (this.#tag < 8) throw new MalformedError('a field without a number');
    return true;
  }

  /** Returns true if the next field has this number and wire type, in which case the caller must read it. */
  field(number: number, wireType: number): boolean {
    if (this.#tag !== number * 8 + wireType) return false;
    this.#tag = 0;
    return true;
  }

  /** Enters a nested message, and returns the value to pass to `leave`. */
  enter(): number {
    const outer = this.#end;
    this.#end = this.#lengthEnd();
    return outer;
  }

  leave(outer: number): void {
    this.#end = outer;
  }

  number(): number {
    return this.#varint();
  }

  text(bytesMax: number): string {
    const bytes = this.view();
    if (bytes.length > bytesMax) throw new MalformedError(`a string of more than ${bytesMax} bytes`);
    try {
      return utf8.decode(bytes);
    } catch (cause) {
      throw new MalformedError('a string that is not valid UTF-8', { cause });
    }
  }

  view(): Uint8Array {
    const end = this.#lengthEnd();
    const view = this.#bytes.subarray(this.#at, end);
    this.#at = end;
    return view;
  }

  /** Consumes the next string only if it equals the given range of `expected`. */
  skipIf(expected: Uint8Array, from: number, to: number): boolean {
    const length = to - from;
    const at = this.#at + 1;
    // The length takes one byte, because names are shorter than 128 bytes.
    if (length >= 0x80 || this.#bytes[this.#at] !== length || at + length > this.#end) return false;
    for (let i = 0; i < length; i++) if (this.#bytes[at + i] !== expected[from + i]) return false;
    this.#at = at + length;
    return true;
  }

  #lengthEnd(): number {
    const length = this.#varint();
    const end = this.#at + length;
    if (end > this.#end) throw new MalformedError('truncated');
    return end;
  }

  #skip(): void {
    const wireType = this.#tag % 8;
    this.#tag = 0;
    if (wireType === varint) this.#varint();
    else if (wireType === lengthDelimited) this.#at = this.#lengthEnd();
    else if (wireType === 1 || wireType === 5) {
      this.#at += wireType === 1 ? 8 : 4;
      if (this.#at > this.#end) throw new MalformedError('truncated');
    } else throw new MalformedError(`unsupported wire type ${wireType}`);
  }

  #varint(): number {
    let value = 0;
    let scale = 1;
    for (let i = 0; i < 8; i++) {
      if (this.#at >= this.#end) throw new MalformedError('truncated');
      const byte = this.#bytes[this.#at++] as number;
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) {
        if (value > Number.MAX_SAFE_INTEGER) break;
        return value;
      }
      scale *= 0x80;
    }
    throw new MalformedError('an integer of more than 53 bits');
  }
}
