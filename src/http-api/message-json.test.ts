import { type DescMessage, fromBinary, toJsonString } from '@bufbuild/protobuf';
import { expect, onTestFinished, test, vi } from 'vitest';
import { GetResponse } from '../gen/kindred/v1/kv.ts';
import { MergedValue, type Version } from '../gen/kindred/v1/types.ts';
import { registry } from './connect-protocols.ts';
import { messageJson } from './message-json.ts';

const schema = registry.getMessage('kindred.v1.GetResponse') as DescMessage;
const mib = 1024 * 1024;

function encode(...bodies: Version['body'][]): Uint8Array {
  const response = GetResponse.create({ versions: bodies.map(() => ({})), context: Buffer.from('context') });
  for (const [at, version] of response.versions.entries()) version.body = bodies[at];
  return GetResponse.encode(response).finish();
}

const plain = (data: Uint8Array): Version['body'] => ({
  $case: 'value',
  value: { data, contentType: '', metadata: { owner: 'ann' } },
});

test("a large message has the same JSON as the library's", () => {
  const map = MergedValue.create();
  map.fields = Object.fromEntries(
    ['a', '7', '__proto__', 'constructor'].map((name) => [
      name,
      MergedValue.create({
        assign: { data: Buffer.from(name) },
        fields: { tags: { set: { members: [Buffer.of(255, 254), Buffer.of(), Buffer.from(name)] } } },
      }),
    ]),
  );
  const encoded = encode(plain(Buffer.alloc(5000, 251)), plain(Buffer.of()), { $case: 'merged', value: map });
  expect(messageJson(schema, encoded)).toBe(toJsonString(schema, fromBinary(schema, encoded)));
});

test('the heap holds little more than the text of large values', () => {
  const encoded = encode(...[1, 2, 3, 4].map((fill) => plain(Buffer.alloc(mib, fill))));
  const before = process.memoryUsage().heapUsed;
  let growth = Number.POSITIVE_INFINITY;
  const stringify = vi.spyOn(JSON, 'stringify').mockImplementationOnce(() => {
    growth = process.memoryUsage().heapUsed - before;
    return '';
  });
  onTestFinished(() => stringify.mockRestore());
  messageJson(schema, encoded);
  expect(growth).toBeLessThan(32 * mib);
});
