import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { scriptedReplicas } from '../../test/support/fakes/scripted-replicas.ts';
import { nodeId } from '../core/identity.ts';
import { allKeys, recordRangeOf } from '../core/layout/key-range.ts';
import { FollowedPlans } from './followed-plan.ts';
import { FollowedShares } from './followed-share.ts';

const replicas = [['n2', 'n3'], ['n1', 'n4'], ['n5']];
const dependencies = scriptedReplicas(new FakeEnv(), { replicas, response: () => undefined });

test('a watch of a key group follows one replica', () => {
  const range = recordRangeOf('b', { ...allKeys, group: Buffer.from('g') });
  const keys = { kind: 'range', range } as const;
  const plan = new FollowedPlans(dependencies, keys).choose(() => true);
  expect(plan).toMatchObject({ list: ['n2'], places: Uint16Array.of(0) });
  const share = new FollowedShares(nodeId('n2'), dependencies.layout).of(keys, ['n2']);
  expect(share).toMatchObject({ partitions: [0], others: new Set(['n3']) });
});

test('ignores the failover positions in a token from before a membership change', () => {
  const keys = { kind: 'key', recordKey: Buffer.from('b\0k') } as const;
  const plans = new FollowedPlans(dependencies, keys);
  const plan = plans.choose(() => true)?.sum ?? 0;
  const places = [{ node: nodeId('n2'), log: 1, position: 5, readTo: 5 }];
  const others = [{ node: nodeId('n3'), log: 1, position: 3 }];
  const point = { isSynced: true, plan, map: 1, places, others, ahead: [] };
  const isNotLost = ({ node }: { readonly node: string }): boolean => node !== 'n2';
  expect(plans.goOn(point, isNotLost)?.plan.list).toEqual(['n3']);
  expect(plans.goOn({ ...point, map: 0 }, isNotLost)).toBeUndefined();
  expect(plans.goOn({ ...point, map: 0 }, () => true)?.point).toMatchObject({ map: 1, others: [], places });
});

test('a watch from before its bucket was deleted and recreated has a gap', () => {
  const keys = { kind: 'key', recordKey: Buffer.from('b\0k') } as const;
  const plan = new FollowedPlans(dependencies, keys).choose(() => true) ?? expect.fail('no replica is up');
  const layout = { ...dependencies.layout, version: 4, deletedBy: () => 2 };
  const recreated = new FollowedPlans({ ...dependencies, layout }, keys);
  const places = [{ node: nodeId('n2'), log: 1, position: 5, readTo: 5 }];
  const point = { isSynced: true, plan: plan.sum, map: 1, places, others: [], ahead: [] };
  expect(recreated.renewed(plan)).toBeUndefined();
  expect(recreated.goOn(point, () => true)).toBeUndefined();
  expect(recreated.goOn({ ...point, map: 3 }, () => true)?.point).toMatchObject({ places });
});

/** Plans a watch from region `eu`. The first letter of a node's name stands for its region. */
function regionalPlans(owners: string[][]): FollowedPlans {
  const { layout } = scriptedReplicas(new FakeEnv(), { replicas: owners, response: () => undefined });
  const regional = { ...layout, regionOf: (node: string) => node[0] };
  return new FollowedPlans(
    { self: nodeId('e9'), layout: regional },
    { kind: 'range', range: recordRangeOf('b', allKeys) },
  );
}

test('a watch follows another region only for the partitions without a live local replica', () => {
  const plans = regionalPlans([
    ['u1', 'e1'],
    ['u1', 'e2'],
  ]);
  expect(plans.choose(() => true)?.list).toEqual(['e1', 'e2']);
  expect(plans.choose((node) => node !== 'e1')).toMatchObject({
    list: ['e2', 'u1'],
    places: Uint16Array.of(1, 0),
  });
});

test('a token from another region moves to a local replica if that causes no gap', () => {
  const plans = regionalPlans([['u1', 'u2', 'e1']]);
  const plan = plans.withList([nodeId('u1')])?.sum ?? 0;
  const places = [{ node: nodeId('u1'), log: 1, position: 5, readTo: 5 }];
  const others = ['u2', 'e1'].map((node) => ({ node: nodeId(node), log: 1, position: 3 }));
  const point = { isSynced: true, plan, map: 1, places, others, ahead: [] };
  expect(plans.goOn(point, () => true)?.plan.list).toEqual(['e1']);
  expect(plans.goOn({ ...point, others: others.slice(0, 1) }, () => true)?.plan.list).toEqual(['u1']);
});
