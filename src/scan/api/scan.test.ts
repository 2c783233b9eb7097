import { expect, test } from 'vitest';
import { Rights } from '../../access/core/rights.ts';
import { ScanRequest } from '../../gen/kindred/v1/kv.ts';
import { scanPermission } from './scan.ts';

test('read permission on a prefix allows scanning only that prefix or a longer one', () => {
  if (typeof scanPermission === 'string') throw new Error('a scan needs a permission');
  const { verb, on } = scanPermission;
  const rights = new Rights([{ verbs: ['read'], bucket: 'shop', prefix: 'user/' }]);
  const mayScan = (bucket: string, prefix: string, start = ''): boolean => {
    const range = { bucket, prefix: Buffer.from(prefix), start: Buffer.from(start) };
    return rights.allow(verb, on(ScanRequest.fromPartial({ range })));
  };
  expect([mayScan('shop', 'user/'), mayScan('shop', 'user/7')]).toEqual([true, true]);
  const rejected = [
    mayScan('shop', ''),
    mayScan('shop', 'user'),
    mayScan('', 'user/'),
    mayScan('shop', '', 'user/'),
  ];
  expect(rejected).toEqual([false, false, false, false]);
});
