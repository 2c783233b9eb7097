import { expect, test } from 'vitest';
import { memberOf } from '../../../test/support/cluster-maps.ts';
import { shardsOf } from '../../core/cluster-map/shards.ts';
import { readyToAdd } from './change-request.ts';

test('a machine is ready to add only once all its shards are waiting', () => {
  const node = memberOf('n4');
  const shards = shardsOf({ ...memberOf('a'), shards: 2 });
  expect(readyToAdd([...shards.slice(1), node])).toEqual([node]);
  expect(readyToAdd([...shards, node])).toEqual([...shards, node]);
});
