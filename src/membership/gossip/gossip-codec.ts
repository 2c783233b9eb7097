/** Converts between gossip frames and the types in `gossip-message.ts`, and rejects frames that exceed the protocol's limits. */

import { BinaryReader } from '@bufbuild/protobuf/wire';
import { MalformedError } from '../../core/binary.ts';
import {
  type Deltas,
  Digests,
  GossipResponse,
  type Hello,
  type HelloReply,
  RawGossipRequest,
  type StateEntry as StateEntryMessage,
} from '../../gen/kindred/peer/v1/peer.ts';
import {
  entriesMax,
  keyBytesMax,
  type MemberDelta,
  type MemberDigest,
  type StateEntry,
  utf8Bytes,
  valueBytesMax,
} from '../core/gossip-message.ts';

export interface RequestFrame {
  readonly hello?: Hello | undefined;
  /** The result of `encodeDigests`. The receiver decodes the digests only if their bytes differ from its own. */
  readonly digests?: Uint8Array | undefined;
  readonly deltas?: readonly MemberDelta[] | undefined;
}

export interface ResponseFrame {
  readonly hello?: HelloReply | undefined;
  readonly deltas?: readonly MemberDelta[] | undefined;
  /** The responding node's digests of the members whose newer entries it wants. */
  readonly wanted?: readonly MemberDigest[] | undefined;
}

/** Frames with more members than this are rejected. No cluster is this large. */
const membersMax = 16_384;
/** Enough tags and lengths for 1,024 members with the most entries. It bounds the memory that decoding a frame can take. */
const readsMax = 1_024 * entriesMax * 8;
const utf8 = new TextDecoder('utf-8', { fatal: true });

export function encodeDigests(digests: readonly MemberDigest[]): Uint8Array {
  return Digests.encode(digestsMessage(digests)).finish();
}

export function encodeRequest({ hello, digests, deltas }: RequestFrame): Uint8Array {
  return RawGossipRequest.encode({ hello, digests, deltas: deltas && deltasMessage(deltas) }).finish();
}

export function encodeResponse({ hello, deltas, wanted }: ResponseFrame): Uint8Array {
  return GossipResponse.encode({
    hello,
    deltas: deltas && deltasMessage(deltas),
    wanted: wanted && digestsMessage(wanted),
  }).finish();
}

/** Throws MalformedError. */
export function decodeDigests(bytes: Uint8Array): readonly MemberDigest[] {
  return digestsOf(decode(Digests, bytes));
}

/** Throws MalformedError. */
export function decodeRequest(frame: Uint8Array): RequestFrame {
  const { hello, digests, deltas } = decode(RawGossipRequest, frame);
  return { hello, digests, deltas: deltas && deltasOf(deltas) };
}

/** Throws MalformedError. */
export function decodeResponse(frame: Uint8Array): ResponseFrame {
  const { hello, deltas, wanted } = decode(GossipResponse, frame);
  return { hello, deltas: deltas && deltasOf(deltas), wanted: wanted && digestsOf(wanted) };
}

function digestsMessage(digests: readonly MemberDigest[]): Digests {
  return { members: digests.map(({ node, generation, version }) => ({ nodeId: node, generation, version })) };
}

function deltasMessage(deltas: readonly MemberDelta[]): Deltas {
  return {
    members: deltas.map(({ node, generation, entries }) => ({
      nodeId: node,
      generation,
      entries: entries.map(({ key, value, version }) => ({ key, value: Buffer.from(value), version })),
    })),
  };
}

function decode<T>(type: { decode(reader: BinaryReader): T }, bytes: Uint8Array): T {
  // By default, the reader would replace invalid UTF-8 instead of rejecting it.
  const reader = new BinaryReader(bytes, textOf);
  // The generated code builds a whole message before it can be checked, so stop it early.
  const read = reader.uint32;
  let reads = 0;
  reader.uint32 = (): number => {
    if (++reads > readsMax) throw new MalformedError('too many fields');
    return read.call(reader);
  };
  try {
    return type.decode(reader);
  } catch (cause) {
    throw new MalformedError(`a frame that cannot be decoded: ${(cause as Error).message}`, { cause });
  }
}

function digestsOf({ members }: Digests): readonly MemberDigest[] {
  if (members.length > membersMax) throw new MalformedError('digests for too many members');
  return members.map(({ nodeId, generation, version }) => ({ node: nameOf(nodeId), generation, version }));
}

function deltasOf({ members }: Deltas): readonly MemberDelta[] {
  if (members.length > membersMax) throw new MalformedError('deltas for too many members');
  return members.map(({ nodeId, generation, entries }) => {
    if (entries.length > entriesMax) throw new MalformedError('too many entries for one member');
    return { node: nameOf(nodeId), generation, entries: entries.map(entryOf) };
  });
}

function entryOf({ key, value, version }: StateEntryMessage): StateEntry {
  if (key === '' || version === 0) throw new MalformedError('an entry without a key or a version');
  if (value.length > valueBytesMax) throw new MalformedError(`a value of more than ${valueBytesMax} bytes`);
  return { key: nameOf(key), value: textOf(value), version };
}

/** Checks the length of a node ID or an entry's key. */
function nameOf(name: string): string {
  if (utf8Bytes(name) > keyBytesMax) throw new MalformedError(`a name of more than ${keyBytesMax} bytes`);
  return name;
}

function textOf(bytes: Uint8Array): string {
  try {
    return utf8.decode(bytes);
  } catch (cause) {
    throw new MalformedError('a string that is not valid UTF-8', { cause });
  }
}
