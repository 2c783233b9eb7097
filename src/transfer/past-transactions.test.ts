import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { nodeId } from '../core/identity.ts';
import { stableOwnerClass } from '../core/layout/owner-class.ts';
import { unthrottled } from '../core/rate-limit/throttle.ts';
import { Hello, ScannedPartition } from '../gen/kindred/peer/v1/peer.ts';
import { GatheredPages } from '../scan/gathered-pages.ts';
import { PeerPages } from '../scan/page-calls.ts';
import { type ScanBucket, scanRange } from '../scan/range-scan.ts';
import { hasHadTransactions } from './past-transactions.ts';

test.each([
  [[false, false], false],
  [[false, true], true],
  [[true, false], true],
])('replicas that differ and report %j yield %s', async (reports, expected) => {
  const nodes = reports.map((_, at) => nodeId(`n${at}`));
  const clients = reports.map((hasStatusRecords, at) => {
    const value = ScannedPartition.create({ hash: Uint8Array.of(at), hasStatusRecords });
    return new GatheredPages(
      new PeerPages({
        peer: Hello.create(),
        call: (_call, _ms, responded) =>
          responded({ kind: 'reply', reply: { $case: 'scannedPartition', value } }),
      }),
    );
  });
  const owners = { ownerClass: stableOwnerClass(2), groups: [{ nodes, responses: 2 }], mapVersion: 1 };
  const scanBucket: ScanBucket = (_bucket, _strength, options) =>
    scanRange(
      {
        env: new FakeEnv(),
        clientOf: (node) => clients[nodes.indexOf(node)] as GatheredPages,
        nearest: (up) => up,
        layout: partial({ reached: async () => {} }),
        throttle: unthrottled,
      },
      { ...options, ownersOf: () => owners },
      1,
    );
  expect(await hasHadTransactions(scanBucket, 'bank', { cancelled: false })).toBe(expected);
});
