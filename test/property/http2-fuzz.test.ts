/** Fuzzes a whole HTTP/2 connection and the HPACK decoder. Set FUZZ_RUNS for a longer search. */

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { ConnectionError, FrameReader } from '../../src/http2/frame.ts';
import { HpackDecoder, listBytesMax } from '../../src/http2/hpack-decoder.ts';
import { encodeFields } from '../../src/http2/hpack-encoder.ts';
import { MemoryConnection } from '../support/grpc/memory-connection.ts';
import { callHeaders, endHeaders, endStream, frame, frameTypes, preface } from '../support/grpc/raw-http2.ts';
import { uint32 } from '../support/grpc/raw-http2-client.ts';

const runs = { numRuns: Number(process.env['FUZZ_RUNS'] ?? 300) };

/** A request from RFC 7541, appendix C.4.1, which has Huffman strings and adds to the dynamic table. */
const compressed = Buffer.from('828684418cf1e3c2e5f23a6ba0ab90f4ff', 'hex');

/** What a correct client may send, in any order. Each step names one of the streams that have been opened. */
const steps = fc.array(
  fc.record({
    kind: fc.constantFrom('open', 'split', 'data', 'padded', 'end', 'trailers', 'cancel', 'widen', 'ping'),
    stream: fc.nat(),
  }),
  { maxLength: 80, size: 'max' },
);

function framesOf(sequence: readonly { kind: string; stream: number }[]): Buffer {
  let opened = 0;
  const frames = sequence.flatMap(({ kind, stream }) => {
    if (kind === 'split')
      return [
        frame(frameTypes.headers, 0, 2 * opened + 1, compressed.subarray(0, 7)),
        frame(frameTypes.continuation, endHeaders, 2 * opened++ + 1, compressed.subarray(7)),
      ];
    if (kind === 'open' || opened === 0)
      return frame(frameTypes.headers, endHeaders, 2 * opened++ + 1, callHeaders('/a'));
    const id = 2 * (stream % opened) + 1;
    if (kind === 'data') return frame(frameTypes.data, 0, id, Buffer.alloc(20));
    if (kind === 'padded') return frame(frameTypes.data, 8, id, Buffer.from([2, 7, 0, 0]));
    if (kind === 'end') return frame(frameTypes.data, endStream, id, Buffer.alloc(0));
    if (kind === 'trailers') return frame(frameTypes.headers, endHeaders | endStream, id, Buffer.alloc(0));
    if (kind === 'cancel') return frame(frameTypes.reset, 0, id, uint32(8));
    if (kind === 'widen') return frame(frameTypes.windowUpdate, 0, id, uint32(1));
    return frame(frameTypes.ping, 0, 0, Buffer.alloc(8));
  });
  return Buffer.concat(frames);
}

const edits = fc.array(fc.tuple(fc.nat(), fc.nat({ max: 255 }), fc.constantFrom('set', 'flip', 'drop')), {
  minLength: 1,
  maxLength: 4,
});

function edited(original: Uint8Array, changes: readonly [number, number, string][]): Buffer {
  const bytes = [...original];
  for (const [position, byte, kind] of changes) {
    const at = position % Math.max(1, bytes.length);
    if (kind === 'drop') bytes.splice(at, 1);
    else bytes[at] = kind === 'set' ? byte : (bytes[at] ?? 0) ^ (1 << (byte % 8));
  }
  return Buffer.from(bytes);
}

function served(bytes: Buffer, chunkBytes: number): MemoryConnection {
  const client = new MemoryConnection();
  for (let at = 0; at < bytes.length; at += chunkBytes) client.say(bytes.subarray(at, at + chunkBytes));
  return client;
}

const chunkBytes = fc.integer({ min: 1, max: 300 });

test('no order of requests, cancellations and late frames ends a connection', () => {
  fc.assert(
    fc.property(steps, chunkBytes, (sequence, size) => {
      const client = served(framesOf(sequence), size);
      client.say(frame(frameTypes.headers, endHeaders | endStream, 1_001, callHeaders('/a')));
      expect(client.connection.fault).toBeUndefined();
      expect(client.answered.at(-1)).toBe(1_001);
    }),
    runs,
  );
});

test('corrupt frames have the same effect however they are split, and leak no stream', () => {
  fc.assert(
    fc.property(steps, edits, chunkBytes, (sequence, changes, size) => {
      const bytes = edited(framesOf(sequence), changes);
      const [whole, split] = [served(bytes, bytes.length), served(bytes, size)];
      expect([split.connection.fault, split.answered]).toEqual([whole.connection.fault, whole.answered]);
      expect(new Set(split.answered).size).toBe(split.answered.length);
      expect(() => new FrameReader(() => {}).read(Buffer.concat([preface, ...split.output]))).not.toThrow();
      split.socket.emit('close');
      split.env.settle();
      expect([...split.unfinished]).toEqual([]);
    }),
    runs,
  );
});

test('a corrupt header block is rejected or decodes within the limit', () => {
  const valid = fc.constantFrom(
    compressed,
    Buffer.from('828684be5886a8eb10649cbf', 'hex'),
    Buffer.from('3fe11f828785bf408825a849e95ba97d7f8925a849e95bb8e8b4bf', 'hex'),
    encodeFields([['x-long', 'a'.repeat(300)]]),
  );
  const block = fc.oneof(
    valid,
    fc.tuple(valid, edits).map(([bytes, changes]) => edited(bytes, changes)),
    fc.uint8Array({ maxLength: 40 }).map((bytes) => Buffer.from(bytes)),
  );
  fc.assert(
    fc.property(fc.array(block, { maxLength: 20 }), (blocks) => {
      // The second decoder sees other bytes around each block, which must never be read.
      const [exact, padded] = [new HpackDecoder(), new HpackDecoder()];
      for (const bytes of blocks) {
        const fields = decoded(exact, bytes, 0, bytes.length);
        const around = Buffer.concat([Buffer.alloc(3, 0xff), bytes, Buffer.alloc(400, 0x41)]);
        expect(decoded(padded, around, 3, 3 + bytes.length)).toEqual(fields);
        if (fields === 'rejected') return;
        expect((fields ?? []).flat().join('').length).toBeLessThanOrEqual(listBytesMax);
      }
    }),
    { numRuns: runs.numRuns * 5 },
  );
});

function decoded(decoder: HpackDecoder, bytes: Buffer, start: number, end: number) {
  try {
    return decoder.decode(bytes, start, end)?.map(({ name, value }) => [name, value]);
  } catch (error) {
    if (error instanceof ConnectionError) return 'rejected';
    throw error;
  }
}
