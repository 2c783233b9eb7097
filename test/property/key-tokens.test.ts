/** Checks the published token vectors, which were computed with an independent implementation of xxh64. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { groupedRecordKeyOf, recordKeyOf } from '../../src/core/layout/record-key.ts';
import { partitionOf, tokenOf, tokenText } from '../../src/core/layout/token.ts';
import { digest64, loadHash64 } from '../../src/env/xxhash.ts';

interface Golden {
  readonly partitions: number;
  readonly vectors: readonly { bucket: string; key: string; token: string; partition: number }[];
  readonly groups: readonly { bucket: string; group: string; token: string; partition: number }[];
}

const hash = await loadHash64();
const path = new URL('../golden/key-tokens.json', import.meta.url);
const golden: Golden = JSON.parse(readFileSync(path, 'utf8'));

test('1,000 published keys have the published tokens and partitions', () => {
  expect(golden.vectors).toHaveLength(1_000);
  const actual = golden.vectors.map(({ bucket, key }) => {
    const token = tokenOf(hash, recordKeyOf(bucket, Buffer.from(key, 'base64')));
    return { bucket, key, token: tokenText(token), partition: partitionOf(token, golden.partitions) };
  });
  expect(actual).toEqual(golden.vectors);
});

test('all keys of a published group have the published token', () => {
  expect(golden.groups.length).toBeGreaterThan(10);
  for (const { bucket, group, token, partition } of golden.groups) {
    for (const key of ['a', 'b']) {
      const actual = tokenOf(hash, groupedRecordKeyOf(bucket, Buffer.from(group), Buffer.from(key)));
      expect([tokenText(actual), partitionOf(actual, golden.partitions)]).toEqual([token, partition]);
    }
  }
});

test('a digest holds the same 64 bits, big-endian, in its own array', () => {
  for (const { bucket, key, token } of golden.vectors) {
    const digest = digest64(recordKeyOf(bucket, Buffer.from(key, 'base64')));
    if (Buffer.from(digest).toString('hex') !== token) expect.fail(`${bucket} ${key}`);
    expect(digest.buffer.byteLength).toBe(8);
  }
});
