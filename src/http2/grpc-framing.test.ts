import fc from 'fast-check';
import { expect, test } from 'vitest';
import { frameMessage, MessageReader } from './grpc-framing.ts';

test('the prefix holds the length, including spare bytes', () => {
  expect([...frameMessage(Uint8Array.of(7, 8))]).toEqual([0, 0, 0, 0, 2, 7, 8]);
  const spare = frameMessage(Uint8Array.of(7), 300);
  expect([...spare.subarray(0, 6)]).toEqual([0, 0, 0, 1, 45, 7]);
  expect(spare.length).toBe(306);
});

test('reassembles messages in order regardless of chunk boundaries', () => {
  fc.assert(
    fc.property(
      fc.array(fc.uint8Array({ maxLength: 40 }), { maxLength: 12 }),
      fc.array(fc.nat({ max: 12 }), { minLength: 1, maxLength: 20 }),
      (messages, cuts) => {
        const stream = Buffer.concat(messages.map((message) => frameMessage(message)));
        const read: Buffer[] = [];
        const reader = new MessageReader(40, (message) => read.push(message));
        for (let at = 0, i = 0; at < stream.length; i++) {
          const end = at + 1 + (cuts[i % cuts.length] as number);
          expect(reader.read(stream.subarray(at, end))).toBeUndefined();
          at = end;
        }
        expect(read.map((message) => [...message])).toEqual(messages.map((message) => [...message]));
      },
    ),
  );
});

test('rejects an oversized message before its body arrives', () => {
  const reader = new MessageReader(10, () => {});
  expect(reader.read(frameMessage(new Uint8Array(10)))).toBeUndefined();
  const prefix = frameMessage(new Uint8Array(11)).subarray(0, 5);
  expect(reader.read(prefix.subarray(0, 3))).toBeUndefined();
  expect(reader.read(prefix.subarray(3))).toEqual({ kind: 'too-large', bytes: 11 });
});

test('rejects a compressed message', () => {
  const reader = new MessageReader(10, () => {});
  expect(reader.read(Buffer.of(1, 0, 0, 0, 0))).toEqual({ kind: 'compressed' });
});
