import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { MemberHealthSchema } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { alarmsOf } from './alarms.ts';

test('merges the reports about one peer, and keeps the problems of different nodes apart', () => {
  const members = [1, 2].map((n) =>
    create(MemberHealthSchema, {
      nodeId: `n${n}`,
      alarms: [
        { problem: `n3 has been silent for ${n} s.`, remedy: 'Start it.', peerId: 'n3' },
        { problem: `This node has ${n} corrupt records.`, remedy: 'Check the disk.' },
      ],
    }),
  );
  expect(alarmsOf(members).map(({ problem, reporters }) => [problem, reporters])).toEqual([
    ['n3 has been silent for 1 s.', ['n1', 'n2']],
    ['This node has 1 corrupt records.', ['n1']],
    ['This node has 2 corrupt records.', ['n2']],
  ]);
});
