import { create } from '@bufbuild/protobuf';
import { expect, test } from 'vitest';
import { MemberHealthSchema } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { totalsOf } from './peer-views.ts';

test("a node that is down gets its hints and its last sync from the other members' reports", () => {
  const view = (nodeId: string, hints: bigint, seconds: bigint) => ({
    nodeId,
    hints,
    lastSyncAgo: { seconds },
  });
  const members = [
    { nodeId: 'n1', peers: [view('n2', 0n, 2n), view('n3', 5n, 90n)] },
    { nodeId: 'n2', peers: [view('n1', 0n, 4n), view('n3', 7n, 80n), { nodeId: 'n4' }] },
    { nodeId: 'n3', error: { code: 14 } },
    { nodeId: 'n4' },
  ].map((member) => create(MemberHealthSchema, member));
  expect(Object.fromEntries(totalsOf(members))).toEqual({
    n1: { hintsWaiting: 0, lastSyncMs: 2000 },
    n2: { hintsWaiting: 0, lastSyncMs: 2000 },
    n3: { hintsWaiting: 12, lastSyncMs: 80_000 },
    n4: { hintsWaiting: 0, lastSyncMs: undefined },
  });
});
