import fc from 'fast-check';
import { expect, test } from 'vitest';
import { MalformedError } from '../../core/binary.ts';
import { GossipRequest, GossipResponse, Hello, HelloReply } from '../../gen/kindred/peer/v1/peer.ts';
import type { MemberDelta, MemberDigest } from '../core/gossip-message.ts';
import {
  decodeDigests,
  decodeRequest,
  decodeResponse,
  encodeDigests,
  encodeRequest,
  encodeResponse,
} from './gossip-codec.ts';

const members = ['n1', 'n2', 'n3', 'n10'];

const number53 = fc.oneof(fc.nat(300), fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER }));
// A grapheme can take many bytes, and node IDs and keys are limited to 64.
const name = fc
  .string({ unit: 'grapheme', minLength: 1, maxLength: 12 })
  .filter((name) => Buffer.byteLength(name) <= 64);
const node = fc.oneof(fc.constantFrom(...members), name);
const digest = fc.record({ node, generation: number53, version: number53 });
const entry = fc.record({
  key: name,
  value: fc.string({ unit: 'grapheme', maxLength: 60 }),
  version: fc.integer({ min: 1, max: Number.MAX_SAFE_INTEGER }),
});
const delta = fc.record({ node, generation: number53, entries: fc.array(entry, { maxLength: 6 }) });
const digests = fc.array(digest, { maxLength: 8 });
const deltas = fc.array(delta, { maxLength: 4 });

function digestsMessage(list: readonly MemberDigest[]) {
  return {
    members: list.map(({ node, generation, version }) => ({ nodeId: node, generation, version })),
  };
}

function deltasMessage(list: readonly MemberDelta[]) {
  return {
    members: list.map(({ node, generation, entries }) => ({
      nodeId: node,
      generation,
      entries: entries.map(({ key, value, version }) => ({ key, value: Buffer.from(value), version })),
    })),
  };
}

const hello = Hello.fromPartial({ protocolVersion: 2, nodeId: 'n1', clusterId: 'test', generation: 17 });

test('requests with raw digests have the wire format of GossipRequest, and round-trip', () => {
  fc.assert(
    fc.property(digests, deltas, fc.boolean(), (digests, deltas, sendsHandshake) => {
      const handshake = sendsHandshake ? hello : undefined;
      const frame = encodeRequest({ hello: handshake, digests: encodeDigests(digests), deltas });
      const generated = GossipRequest.encode({
        hello: handshake,
        digests: digestsMessage(digests),
        deltas: deltasMessage(deltas),
      }).finish();
      expect(Buffer.from(frame)).toEqual(Buffer.from(generated));
      const read = decodeRequest(generated);
      expect(read.hello).toEqual(handshake);
      expect(decodeDigests(read.digests as Uint8Array)).toEqual(digests);
      expect(read.deltas).toEqual(deltas);
    }),
  );
});

test('responses match the generated encoder and round-trip', () => {
  const handshake = HelloReply.fromPartial({ accepted: true, self: hello });
  fc.assert(
    fc.property(digests, deltas, (wanted, deltas) => {
      const frame = encodeResponse({ hello: handshake, wanted, deltas });
      const generated = GossipResponse.encode({
        hello: handshake,
        wanted: digestsMessage(wanted),
        deltas: deltasMessage(deltas),
      }).finish();
      expect(Buffer.from(frame)).toEqual(Buffer.from(generated));
      const read = decodeResponse(generated);
      expect(read.hello).toEqual(handshake);
      expect(read.wanted).toEqual(wanted);
      expect(read.deltas).toEqual(deltas);
    }),
  );
});

test('rejects arbitrary invalid bytes as malformed', () => {
  const valid = encodeRequest({
    hello,
    digests: encodeDigests([{ node: 'n2', generation: 1e15, version: 3 }]),
    deltas: [{ node: 'n3', generation: 5, entries: [{ key: 'zone', value: 'a', version: 1 }] }],
  });
  const change = fc.record({ at: fc.nat(valid.length - 1), byte: fc.nat(255), cut: fc.nat(valid.length) });
  let rejected = 0;
  fc.assert(
    fc.property(change, ({ at, byte, cut }) => {
      const bytes = Uint8Array.from(valid);
      bytes[at] = byte;
      try {
        const { digests } = decodeRequest(bytes.subarray(0, cut));
        if (digests !== undefined) decodeDigests(digests);
      } catch (error) {
        expect(error).toBeInstanceOf(MalformedError);
        rejected++;
      }
    }),
    { numRuns: 2_000 },
  );
  expect(rejected).toBeGreaterThan(100);
});

test('rejects frames that exceed the limits', () => {
  const ofEntry = (key: string, value: string, version = 1): Uint8Array =>
    GossipRequest.encode({
      hello: undefined,
      digests: undefined,
      deltas: deltasMessage([{ node: 'n1', generation: 1, entries: [{ key, value, version }] }]),
    }).finish();
  expect(decodeRequest(ofEntry('k'.repeat(64), 'v'.repeat(4096))).deltas).toHaveLength(1);
  expect(() => decodeRequest(ofEntry('k'.repeat(65), ''))).toThrow('more than 64 bytes');
  expect(() => decodeRequest(ofEntry('k', 'v'.repeat(4097)))).toThrow('more than 4096 bytes');
  expect(() => decodeRequest(ofEntry('', 'v'))).toThrow('without a key');
  expect(() => decodeRequest(ofEntry('k', 'v', 0))).toThrow('without a key or a version');
  const many = Array.from({ length: 65 }, (_, i) => ({ key: `k${i}`, value: '', version: i + 1 }));
  const frame = encodeRequest({ deltas: [{ node: 'n1', generation: 1, entries: many }] });
  expect(() => decodeRequest(frame)).toThrow('too many entries');
});

test('rejects frames with too many members or a long node ID', () => {
  const member = { node: 'n1', generation: 1, version: 1, entries: [] };
  const most = Array.from({ length: 16_384 }, () => member);
  expect(decodeDigests(encodeDigests(most))).toHaveLength(most.length);
  expect(decodeRequest(encodeRequest({ deltas: most })).deltas).toHaveLength(most.length);
  for (const [list, message] of [
    [[...most, member], 'too many members'],
    [[{ ...member, node: 'é'.repeat(33) }], 'more than 64 bytes'],
  ] as const) {
    expect(() => decodeDigests(encodeDigests(list))).toThrow(message);
    expect(() => decodeRequest(encodeRequest({ deltas: list }))).toThrow(message);
    expect(() => decodeResponse(encodeResponse({ deltas: list }))).toThrow(message);
    expect(() => decodeResponse(encodeResponse({ wanted: list }))).toThrow(message);
  }
});

test('stops decoding a frame that has too many fields, before it has built every member', () => {
  const members = Buffer.alloc(2_000_000, Uint8Array.of(10, 0));
  expect(() => decodeDigests(members)).toThrow('too many fields');
  const entries = Array.from({ length: 64 }, (_, at) => ({ key: `k${at}`, value: 'v', version: at + 1 }));
  const deltas = Array.from({ length: 1_024 }, (_, at) => ({ node: `n${at}`, generation: 1, entries }));
  expect(decodeRequest(encodeRequest({ deltas })).deltas).toHaveLength(deltas.length);
});

test.for(['N', 'K', 'V'])('rejects invalid UTF-8 in place of %s', (letter) => {
  const entries = [{ key: 'K', value: 'V', version: 1 }];
  const frame = encodeRequest({ deltas: [{ node: 'N', generation: 1, entries }] });
  frame[frame.indexOf(letter.charCodeAt(0))] = 0xff;
  expect(() => decodeRequest(frame)).toThrow('not valid UTF-8');
});
