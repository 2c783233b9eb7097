import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { BucketSchema, ConflictPolicy } from '../../gen/kindred/v1/bucket_pb.ts';
import { Durability } from '../../gen/kindred/v1/types_pb.ts';
import { changedSettings, defaults, valuesOf } from './bucket-settings.ts';

const values = valuesOf(
  create(BucketSchema, {
    conflictPolicy: ConflictPolicy.LAST_WRITE_WINS,
    defaultDurability: Durability.SYNC_ONE,
    defaultTtl: { seconds: 90n },
  }),
);

test('converts a bucket to the values of its form', () => {
  expect(values).toMatchObject({
    conflict_policy: 'last-write-wins',
    durability: 'sync-one',
    ttl_ms: '1m30s',
  });
});

test('sends only the changes, with an empty value for a cleared field', () => {
  expect(changedSettings(values, { ...values, ttl_ms: '' })).toEqual({ ttl_ms: '' });
  expect(changedSettings(values, { ...values, ttl_ms: '1h' })).toEqual({ ttl_ms: '3600000' });
});

test("omits the settings that the chosen policy doesn't support", () => {
  const edited = { ...defaults, handoff: 'sloppy', conflict_policy: 'linearizable' };
  expect(changedSettings(defaults, edited)).toEqual({ conflict_policy: 'linearizable' });
});

test('sends both levels when a bucket gains its second region', () => {
  const before = { ...defaults, copies: 'eu=3' };
  const after = { ...before, copies: 'eu=3, us=3', read_level: 'local-quorum' };
  expect(changedSettings(before, after, ['eu', 'us'])).toEqual({
    copies: 'eu=3, us=3',
    read_level: 'local-quorum',
    write_level: 'quorum',
  });
  expect(changedSettings(after, { ...after, copies: 'eu=3, us=1' }, ['eu', 'us'])).toEqual({
    copies: 'eu=3, us=1',
  });
});
