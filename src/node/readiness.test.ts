import { expect, test } from 'vitest';
import { bucket } from '../../test/support/clusters/coordinated-cluster.ts';
import { nodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { type OwnerClass, stableOwnerClass } from '../core/layout/owner-class.ts';
import { Placement } from '../core/layout/placement.ts';
import { type RegionCopies, replicationOf } from '../core/layout/regions.ts';
import { loadHash64 } from '../env/xxhash.ts';
import { EngineError } from '../storage/engine.ts';
import { unreadyReason } from './readiness.ts';

const members = ['n1', 'n2', 'n3'].map((id) => ({ id: nodeId(id), zone: '', weight: 1 }));
const hash64 = await loadHash64();
const placement = new Placement({ version: 1, members, replication: 3, partitions: 16 }, 3, hash64);

function reason(failure: EngineError | undefined, ...down: readonly string[]): string | undefined {
  const layout = {
    region: undefined,
    buckets: new Map(),
    defaultClass: stableOwnerClass(3),
    placementFor: () => placement,
  };
  return unreadyReason({ store: { failure }, layout, isUp: (node) => !down.includes(node) }, false);
}

test('readiness reports a rolled-back store instead of blaming the disk', () => {
  expect(reason(new EngineError('set-back', 'the data store of n1 opened 4 s behind'))).toBe(
    'this store cannot continue: the data store of n1 opened 4 s behind',
  );
  expect(reason(new EngineError('io-error', 'fsync failed'))).toBe('the disk failed: fsync failed');
  expect(reason(new EngineError('closed', 'it is'))).toBe('the store is closed: it is');
});

test('a node is ready while every key has a quorum of its replicas', () => {
  expect(reason(undefined)).toBeUndefined();
  expect(reason(undefined, 'n2')).toBeUndefined();
  expect(reason(undefined, 'n3', 'n2')).toBe(
    '16 of 16 partitions lack a quorum of replicas, because n2, n3 cannot be reached',
  );
});

test.each([
  { stopped: 1, isReady: true, isStrictlyReady: true },
  { stopped: 2, isReady: true, isStrictlyReady: false },
  { stopped: 6, isReady: true, isStrictlyReady: false },
  { stopped: 10, isReady: false, isStrictlyReady: false },
  { stopped: 15, isReady: false, isStrictlyReady: false },
])('only the strict check requires every partition: $stopped of 16 nodes are down', (expected) => {
  const { stopped } = expected;
  const nodes = Array.from({ length: 16 }, (_, at) => ({ id: nodeId(`n${at}`), zone: '', weight: 1 }));
  const large = new Placement({ version: 1, members: nodes, replication: 3, partitions: 4096 }, 3, hash64);
  const layout = {
    region: undefined,
    buckets: new Map(),
    defaultClass: stableOwnerClass(3),
    placementFor: () => large,
  };
  const isUp = (node: string): boolean => Number(node.slice(1)) >= stopped;
  const [isReady, isStrictlyReady] = [false, true].map(
    (isStrict) => unreadyReason({ store: { failure: undefined }, layout, isUp }, isStrict) === undefined,
  );
  expect({ stopped, isReady, isStrictlyReady }).toEqual(expected);
});

/** Returns the reason for a node in `region`. The first bucket is the default bucket. */
function regionalReason(region: string, copies: readonly RegionCopies[], down: string): string | undefined {
  const ids = ['eu1', 'eu2', 'eu3', 'us1', 'us2', 'us3', 'ap1'];
  const nodes = ids.map((id) => ({ id: nodeId(id), region: id.slice(0, 2), zone: '', weight: 1 }));
  const buckets = copies.map(
    (each, at): Bucket => ({
      ...bucket,
      ...replicationOf(each),
      name: at === 0 ? 'default' : `b${at}`,
      ownerClass: at,
    }),
  );
  const layout = {
    region,
    buckets: new Map(buckets.map((each) => [each.name, each])),
    defaultClass: 0 as OwnerClass,
    placementFor: (ownerClass: OwnerClass) =>
      new Placement(
        { version: 1, members: nodes, replication: 3, partitions: 16 },
        buckets[ownerClass] as Bucket,
        hash64,
      ),
  };
  return unreadyReason(
    { store: { failure: undefined }, layout, isUp: (node) => !down.includes(node) },
    false,
  );
}

test('with regions, only the replicas in the region of the node count', () => {
  const copies = [{ eu: 3, us: 3 }];
  expect(regionalReason('eu', copies, 'eu3 us1 us2 us3 ap1')).toBeUndefined();
  expect(regionalReason('us', copies, 'eu1 eu2 eu3 ap1')).toBeUndefined();
  expect(regionalReason('eu', copies, 'eu2 eu3 ap1')).toBe(
    '16 of 16 partitions lack a quorum of replicas in region eu, because eu2, eu3 cannot be reached',
  );
});

test('a region without the default bucket is ready while it can serve its own bucket', () => {
  const copies = [{ eu: 3 }, { us: 1 }, { us: 3 }];
  expect(regionalReason('us', copies, 'eu1 eu2 eu3 us3')).toBeUndefined();
  expect(regionalReason('us', copies, 'us2 us3')).toContain('in region us');
});

test('a node in a region without copies needs a quorum of all replicas', () => {
  const copies = [{ eu: 3, us: 3 }];
  expect(regionalReason('ap', copies, 'eu1 us1')).toBeUndefined();
  expect(regionalReason('ap', copies, 'eu1 eu2 eu3')).toBe(
    '16 of 16 partitions lack a quorum of replicas, because eu1, eu2, eu3 cannot be reached',
  );
});
