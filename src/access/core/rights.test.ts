import { expect, test } from 'vitest';
import type { Grant } from '../../core/cluster-map/access-policy.ts';
import { keyTarget, permissionText, type Target, type Verb } from '../../core/permission.ts';
import { Rights } from './rights.ts';

const grant = (verb: Verb, bucket: string, prefix = ''): Grant => ({ verbs: [verb], bucket, prefix });
const key = (bucket: string, text: string): Target => keyTarget({ bucket, key: Buffer.from(text) });
const bucket = (name: string): Target => ({ kind: 'bucket', bucket: name });
const anything = (name?: string): Target => ({ kind: 'anything', bucket: name });
const cluster: Target = { kind: 'cluster' };

test.each<[string, Grant, readonly Target[], readonly Target[]]>([
  [
    'everywhere',
    grant('read', '*'),
    [cluster, bucket('carts'), key('carts', 'x'), key('', ''), anything(), anything('carts')],
    [],
  ],
  [
    'a bucket',
    grant('read', 'carts'),
    [bucket('carts'), key('carts', 'x'), anything(), anything('carts')],
    [cluster, bucket('cart'), key('', 'x'), key('carts2', 'x'), anything('other')],
  ],
  [
    'the default bucket, which requests may omit',
    grant('read', 'default'),
    [key('', 'x'), key('default', 'x')],
    [key('carts', 'x')],
  ],
  [
    'a key prefix',
    grant('read', 'carts', 'eu-'),
    [key('carts', 'eu-'), key('carts', 'eu-1'), anything(), anything('carts')],
    [cluster, bucket('carts'), key('carts', 'eu'), key('carts', 'us-eu-'), key('other', 'eu-1')],
  ],
  [
    'a key prefix in all buckets',
    grant('read', '*', 'eu-'),
    [key('carts', 'eu-1'), key('', 'eu-1'), anything('carts')],
    [cluster, bucket('carts'), key('carts', 'us-1')],
  ],
])('a grant for %s', (_, granted, allowed, rejected) => {
  const rights = new Rights([granted]);
  for (const target of allowed) expect(rights.allow('read', target), JSON.stringify(target)).toBe(true);
  for (const target of rejected) expect(rights.allow('read', target), JSON.stringify(target)).toBe(false);
  for (const target of [...allowed, ...rejected]) {
    expect(rights.allow('write', target)).toBe(false);
    expect(rights.allow('any', target)).toBe(rights.allow('read', target));
  }
});

test('grants are additive, and the default is to deny', () => {
  const rights = new Rights([grant('read', 'carts'), grant('write', 'carts', 'eu-'), grant('delete', '*')]);
  expect(rights.allow('write', key('carts', 'eu-1'))).toBe(true);
  expect(rights.allow('write', key('carts', 'us-1'))).toBe(false);
  expect(rights.allow('delete', key('other', 'x'))).toBe(true);
  expect(new Rights([]).allow('any', anything())).toBe(false);
});

test('compares prefixes as bytes', () => {
  const prefix = Buffer.from([0xc3, 0x00, 0xff]).toString('latin1');
  const rights = new Rights([grant('read', 'default', prefix)]);
  const of = (...bytes: number[]): Target => keyTarget({ bucket: '', key: Uint8Array.from(bytes) });
  expect(rights.allow('read', of(0xc3, 0x00, 0xff, 1))).toBe(true);
  expect(rights.allow('read', of(0xc3, 0x00, 0xfe))).toBe(false);
});

test('formats a missing permission as a grant and echoes only valid bucket names', () => {
  expect(permissionText('write', key('carts', 'secret'))).toBe('write:carts');
  expect(permissionText('administer', cluster)).toBe('administer:*');
  expect(permissionText('any', anything('x'.repeat(1_000)))).toBe('read:*');
});
