/** Tests the exchanges in which a node transfers records that it no longer owns. */

import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { compare, pair } from '../../../test/support/services/compared-pair.ts';
import { keyOf } from '../../../test/support/services/wired-node.ts';
import type { Dot } from '../../core/causality/clocks.ts';
import type { Version } from '../../core/causality/record.ts';
import { encodeRecord } from '../../core/causality/record-codec.ts';
import { replicaId } from '../../core/identity.ts';

test('a transferring node sends what the peer lacks and receives nothing', async () => {
  const { a, b } = await pair();
  const old = await a.write('both', 'old');
  await b.receive('both', old);
  await b.write('both', 'new');
  await b.write('theirs', 'v');
  await a.write('own', 'v');
  await a.write('siblings', 'one');
  await b.write('siblings', 'two');
  const before = await a.contents();
  const { outcome, counts } = await compare(a, b, { isTransfer: true });
  expect(outcome.kind).toBe('equal');
  expect(counts).toMatchObject({ keysRepaired: 2, keysLeft: 0 });
  expect(await a.contents()).toEqual(before);
  const { counts: after } = await compare(b, a);
  expect(after.keysLeft).toBe(0);
  // The reverse exchange would have changed a replica that was missing anything.
  expect(await b.contents()).toEqual(await a.contents());
  expect((await b.contents()).size).toBe(4);
});

test('compares only the given keys, regardless of the trees', async () => {
  const { a, b } = await pair();
  await a.write('named', 'v');
  await a.write('other', 'v');
  const { outcome, counts } = await compare(a, b, { isTransfer: true, keys: [keyOf('named')] });
  expect(outcome.kind).toBe('equal');
  expect(counts).toMatchObject({ keysRepaired: 1, partitionsCompared: 0 });
  expect((await b.contents()).size).toBe(1);
  expect((await compare(a, b, { isTransfer: true, keys: [] })).outcome.kind).toBe('equal');
});

test('removes a version that the former replica knows is superseded, even if the clocks are equal', async () => {
  const { a, b } = await pair();
  const put = { replica: replicaId(1), epoch: 1, counter: 1 };
  const deletion = { ...put, replica: replicaId(2) };
  const version = (dot: Dot, value: Uint8Array | undefined): Version => ({
    dot,
    clock: [],
    value,
    writtenAt: 1,
    expiresAt: undefined,
    requestId: undefined,
  });
  const clock = [put, deletion];
  const deleted = version(deletion, undefined);
  // The put retried a write that the deletion had seen. Only the former replica knows that.
  await a.receive('k', encodeRecord({ clock, versions: [deleted] }, crc32));
  const both = [version(put, Buffer.from('v')), deleted];
  await b.receive('k', encodeRecord({ clock, versions: both }, crc32));
  const { counts } = await compare(a, b, { isTransfer: true, keys: [keyOf('k')] });
  expect(counts.keysRepaired).toBe(1);
  expect(await b.contents()).toEqual(await a.contents());
});
