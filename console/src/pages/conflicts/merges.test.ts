import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { VersionSchema } from '../../gen/kindred/v1/types_pb.ts';
import { bytesOf, utf8Of } from '../../text/bytes.ts';
import { draftsOf, expiryOf, largestOf, lostParts, mergedValue, type Sibling, siblingsOf } from './merges.ts';

/** Each sibling is a text or a deletion, the second in which it was written, and the second in which it expires. */
function siblings(...rows: [text: string | undefined, written: number, expires?: number][]): Sibling[] {
  return siblingsOf(
    rows.map(([text, written, expires]) =>
      create(VersionSchema, {
        body:
          text === undefined
            ? { case: 'deleted', value: {} }
            : {
                case: 'value',
                value: {
                  data: bytesOf(text),
                  contentType: 'application/json',
                  metadata: { at: `${written}` },
                },
              },
        writtenAt: { seconds: BigInt(written) },
        ...(expires !== undefined && { expireTime: { seconds: BigInt(expires) } }),
      }),
    ),
  );
}

test('the union starts with the oldest lines and ignores deletions', () => {
  const all = siblings(['milk\nbread', 2], [undefined, 3], ['milk\neggs\n', 1]);
  expect(draftsOf(all)[0]).toMatchObject({ label: 'Union of lines', text: 'milk\neggs\nbread\n' });
  expect(largestOf(all)?.number).toBe(1);
});

test('JSON starts from a merge with the exact numbers, and binary values have no draft', () => {
  const drafts = draftsOf(siblings(['[9007199254740993]', 2], ['[]', 1]));
  expect(drafts.map(({ label }) => label)).toEqual([
    'Merged fields',
    'Sibling 1',
    'Sibling 2',
    'All siblings',
  ]);
  expect(drafts[0]?.text).toContain('9007199254740993');
  expect(draftsOf(siblings(['a', 1], ['\0', 2]))).toEqual([]);
});

test('the losses include metadata and binary values', () => {
  const all = siblings(['a\nb', 1], ['\0', 2], ['a', 3], [undefined, 4]);
  expect(all.map((sibling) => lostParts(sibling, all[2]?.value))).toEqual([
    ['b', 'metadata at=1'],
    ['1 B of binary data', 'metadata at=2'],
    [],
    [],
  ]);
});

test('a merge keeps the metadata and line breaks of the latest value', () => {
  const { data, metadata } = mergedValue('a\nb', siblings(['a\r\n', 2], ['b', 1], [undefined, 3]));
  expect([utf8Of(data), metadata]).toEqual(['a\r\nb', { at: '2' }]);
});

test('a resolution expires with the last sibling', () => {
  expect(expiryOf(siblings(['a', 1, 90], ['b', 2, 50], [undefined, 3])).value).toMatchObject({
    seconds: 90n,
  });
  expect(expiryOf(siblings(['a', 1, 90], ['b', 2]))).toEqual({ case: 'keepExpiry', value: true });
});
