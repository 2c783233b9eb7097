import { expect, test } from 'vitest';
import { ClusterLayout } from '../config/cluster-layout.ts';
import { parseConfig } from '../config/parse-config.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { loadHash64 } from '../env/xxhash.ts';
import { newSettings } from './bucket-changes.ts';

const members = ['ap1', 'ap2', 'eu1', 'eu2', 'eu3', 'us1', 'us2'].map((id) => ({
  id,
  host: id,
  region: id.slice(0, 2),
}));
const text = `
  node: eu1
  members: ${JSON.stringify(members)}
  buckets:
    - { name: default, copies: { eu: 3, us: 2 } }
    - { name: patients, copies: { eu: 1 } }
    - { name: far, copies: { ap: 1 } }
    - { name: carts, copies: { ap: 1, eu: 1 } }`;
const { config } = parseConfig({ file: { name: 'test', text } });
const { map, buckets } = new ClusterLayout(config, await loadHash64());
const sizeLimits = {
  frameBytesMax: config.peers.frameBytesMax,
  recordBytesMax: config.limits.recordBytesMax,
};

test.each([
  ['patients', 'replication', { eu: 3 }],
  ['far', 'replication', { ap: 1 }],
  ['carts', 'replication', { ap: 1, eu: 3 }],
  ['patients', 'copies', { eu: 3, us: 2 }],
])('only resetting the copies sends a bucket to other regions: %s, %s', (name, field, copies) => {
  expect(newSettings(map, buckets.get(name) as Bucket, { [field]: '' }, sizeLimits)).toEqual({ copies });
});

test('a YAML alias is rejected, because it can form a cycle', () => {
  const settings = { ttl_ms: '&a [*a ]' };
  expect(() => newSettings(map, buckets.get('far') as Bucket, settings, sizeLimits)).toThrow(
    expect.objectContaining({ failure: expect.objectContaining({ kind: 'invalid' }) }),
  );
});
