import fc from 'fast-check';
import { expect, test } from 'vitest';
import { MessageReader } from './response-stream.ts';
import { framed } from './unary-response.ts';

test('messages are cut out of bytes that come in pieces of any length', () => {
  const messages = fc.array(fc.uint8Array({ maxLength: 40 }), { maxLength: 10 });
  const lengths = fc.infiniteStream(fc.integer({ min: 1, max: 30 }));
  fc.assert(
    fc.property(messages, lengths, (sent, sizes) => {
      const bytes = Buffer.concat(sent.map(framed));
      const reader = new MessageReader();
      const received: Uint8Array[] = [];
      for (let at = 0; at < bytes.length; ) {
        const size = sizes.next().value as number;
        reader.add(bytes.subarray(at, at + size));
        at += size;
        for (let message = reader.next(); message !== undefined; message = reader.next())
          received.push(new Uint8Array(message));
      }
      expect(received).toEqual(sent);
    }),
  );
});

test('a compressed message, and one that is too large, is no message', () => {
  const compressed = new MessageReader();
  compressed.add(Buffer.from([1, 0, 0, 0, 0]));
  expect(() => compressed.next()).toThrow('compressed');
  const large = new MessageReader();
  large.add(Buffer.from([0, 255, 0, 0, 0]));
  expect(() => large.next()).toThrow('larger than max');
});
