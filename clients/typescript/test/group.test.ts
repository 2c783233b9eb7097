import { expect, test } from 'vitest';
import { type GetRequest, type ScanRequest, ScanResponse } from '../src/gen/kindred/v1/kv.ts';
import { recordKeyOf } from '../src/group.ts';
import { found } from './support/fake-node.ts';
import { clientOf, node } from './support/fixtures.ts';

const bytes = (text: string): Buffer => Buffer.from(text);

test('the text after the first slash of a bucket is the group', async () => {
  const requests: GetRequest[] = [];
  const get = (request: GetRequest): ReturnType<typeof found> => {
    requests.push(request);
    return found('x');
  };
  const client = clientOf([await node({ get })]);
  for (const name of ['b', 'b/visits/ann', '/g', 'b/']) await client.get(name, 'k');
  const none = { key: bytes('k'), group: undefined, groupKey: undefined };
  expect(requests.map(({ key }) => key)).toEqual([
    { bucket: 'b', ...none },
    { bucket: 'b', key: new Uint8Array(0), group: bytes('visits/ann'), groupKey: bytes('k') },
    { bucket: '', key: new Uint8Array(0), group: bytes('g'), groupKey: bytes('k') },
    // The server rejects this name.
    { bucket: 'b/', ...none },
  ]);
});

test('a group scan requests only that group and yields its keys', async () => {
  const requests: ScanRequest[] = [];
  const scan = async function* (request: ScanRequest): AsyncGenerator<ScanResponse> {
    requests.push(request);
    yield ScanResponse.fromPartial({
      rows: [{ key: { bucket: 'b', group: bytes('g'), groupKey: bytes('k') } }],
      done: true,
    });
  };
  const client = clientOf([await node({ scan })]);
  for (const name of ['b/g', 'b', 'b/'])
    for await (const { text } of client.scan(name, { prefix: 'k' })) expect(text).toBe('k');
  expect(requests.map(({ range }) => [range?.bucket, range?.group?.toString()])).toEqual([
    ['b', 'g'],
    ['b', ''],
    ['b/', ''],
  ]);
});

test('storage keys are unique wherever the group ends', () => {
  const places = ['b', '', '/g', 'b/g', 'b/gg', 'b/g\0', 'b/\0', 'b/\x01g'];
  const names = places.flatMap((place) =>
    ['k', 'gk', '\0k', 'g\0k'].map((key) => recordKeyOf(place, bytes(key))),
  );
  expect(new Set(names.map((name) => name.toString('hex'))).size).toBe(names.length);
  expect(recordKeyOf('', bytes('k'))).toEqual(recordKeyOf('default', bytes('k')));
  expect(recordKeyOf('/g', bytes('k'))).toEqual(recordKeyOf('default/g', bytes('k')));
});
