import { assert, expect, test } from 'vitest';
import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { bucketsToForget } from '../../core/cluster-map/released-buckets.ts';
import { nodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { addBucket, type BucketChange, deleteBucket } from './change-bucket.ts';
import { mapWithFreeNames, unusedNamesMax } from './deleted-buckets.ts';

const id = nodeId('n1');
const bucketOf = (name: string) => ({ name, replication: 1, conflictPolicy: 'siblings' }) as Bucket;

/** A map, with the map version that created each of its buckets. */
interface Snapshot {
  readonly map: ClusterMap;
  readonly created: ReadonlyMap<string, number>;
}

/** Returns every map of a cluster that deletes the buckets in `names` if they exist, and creates them otherwise. */
function historyOf(names: readonly string[]): readonly Snapshot[] {
  const present = { members: [{ id }], buckets: [bucketOf('default')] };
  let map = { number: 1, present, deciders: [] } as unknown as ClusterMap;
  const created = new Map([['default', 1]]);
  const history: Snapshot[] = [];
  const adopt = (change: BucketChange): void => {
    assert(change.kind === 'changed');
    map = { ...change.map, deciders: [] };
    history.push({ map, created: new Map(created) });
  };
  for (const name of names) {
    if (!created.has(name)) {
      created.set(name, map.number + 1);
      adopt(addBucket(map, bucketOf(name)));
      continue;
    }
    adopt(deleteBucket(map, name, 0, 0));
    created.delete(name);
    const freed = mapWithFreeNames(map, new Map([[id, { number: map.number, droppedUpTo: map.number }]]));
    assert(freed !== undefined);
    adopt({ kind: 'changed', map: freed });
  }
  return history;
}

const shortLived = (prefix: string) =>
  Array.from({ length: unusedNamesMax + 5 }, (_, number) => [
    `${prefix}${number}`,
    `${prefix}${number}`,
  ]).flat();
const history = historyOf([
  ...['kept', 'forgotten', 'reused-early', 'reused-late', 'forgotten', 'reused-late'],
  ...['reused-early', 'reused-early'],
  ...shortLived('a'),
  ...['reused-late', 'a0', 'new', 'a0'],
  ...shortLived('b'),
  ...['a0', 'reused-late', 'reused-late'],
]);

test('the map remembers a limited number of unused names', () => {
  for (const { map, created } of history)
    expect((map.deleted?.length ?? 0) - created.size).toBeLessThanOrEqual(unusedNamesMax + 1);
});

test('a store that has missed any number of maps drops exactly the buckets that it holds and that are gone', () => {
  const samples = history.filter(
    (_, at) => at < 12 || at % 37 === 0 || Math.abs(at - 330) < 10 || at > history.length - 7,
  );
  for (const [at, stored] of samples.entries()) {
    for (const { map, created } of samples.slice(at)) {
      const dropped = bucketsToForget(map, stored.map);
      // A deletion that is still in progress is finished in the background.
      const isPending = (name: string) => map.deleted?.some((each) => each.name === name && !each.isGone);
      for (const [name, version] of [...stored.created].filter(([name]) => !isPending(name)))
        expect(dropped.includes(name), `${name} from ${stored.map.number} to ${map.number}`).toBe(
          created.get(name) !== version,
        );
    }
  }
});

test('a new bucket gives a store that is up to date nothing to drop', () => {
  const creations = history.flatMap(({ map, created }, at) =>
    [...created.values()].includes(map.number) ? [bucketsToForget(map, history[at - 1]?.map)] : [],
  );
  expect(creations.flat()).toEqual([]);
});
