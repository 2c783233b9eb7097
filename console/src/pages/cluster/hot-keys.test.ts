import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { MemberHealthSchema } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { bytesOf } from '../../text/bytes.ts';
import { hotKeysOf } from './hot-keys.ts';

test('adds up the rates of a key across members, and keeps grouped keys apart', () => {
  const plain = { key: { bucket: 'b', key: bytesOf('k') }, operationsPerSecond: 4 };
  const grouped = {
    key: { bucket: 'b', group: bytesOf('g'), groupKey: bytesOf('k') },
    operationsPerSecond: 9,
  };
  const members = [
    { hotSpots: { read: [grouped, plain] } },
    { hotSpots: { read: [plain], written: [plain] } },
    {},
  ];
  expect(hotKeysOf(members.map((member) => create(MemberHealthSchema, member)))).toMatchObject([
    { link: '/key?bucket=b&key=k', read: 8, written: 4 },
    { link: '/key?bucket=b&key=k&group=g', read: 9, written: 0 },
  ]);
});
