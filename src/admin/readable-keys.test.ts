import { expect, test } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import { Rights } from '../access/core/rights.ts';
import { GetHotSpotsResponse } from '../gen/kindred/v1/diagnostic.ts';
import type { CallerRights } from '../grpc-server/core/caller-rights.ts';
import { readableHotSpots } from './readable-keys.ts';

test('hot spots name only the keys and groups that the caller may read', () => {
  const granted = new Rights([{ verbs: ['read'], bucket: 'shop', prefix: 'cart' }]);
  const rights = partial<CallerRights>({ allows: (verb, target) => granted.allow(verb, target) });
  const [cart, session] = ['cart', 'session'].map((key) => ({
    key: { bucket: 'shop', key: Buffer.from(key) },
  }));
  const [bucket, group] = [
    { key: { bucket: 'shop' } },
    { key: { bucket: 'shop', group: Buffer.from('cart') } },
  ];
  const keys = [cart ?? {}, session ?? {}, group];
  const spots = GetHotSpotsResponse.create({ read: keys, written: keys, deadScans: [bucket, group] });
  expect(readableHotSpots(spots, { rights })).toMatchObject({
    read: [cart],
    written: [cart],
    deadScans: [bucket],
  });
});
