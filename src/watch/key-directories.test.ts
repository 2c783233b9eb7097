import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import { partitionId } from '../core/identity.ts';
import { recordKeyOf, recordKeysOf } from '../core/layout/record-key.ts';
import { nameOf } from '../env/key-name.ts';
import type { ChangeLog } from './core/change-log.ts';
import type { FollowedShare } from './followed-share.ts';
import { KeyDirectories } from './key-directories.ts';

test('lists a key that a transaction has staged since the directory was read', async () => {
  const partition = partitionId(0);
  const staged: string[] = [];
  const directories = new KeyDirectories({
    env: new FakeEnv(),
    records: { blocksWithin: async function* () {} },
    written: () => Promise.resolve(),
    partitionOf: () => partition,
    stagedNames: () => staged,
  });
  const share = partial<FollowedShare>({ partitions: [partition], has: () => true });
  const log = partial<ChangeLog>({ end: 0, reachesBackTo: () => true, readAfter: () => 0 });
  const list = () => directories.keysIn(recordKeysOf('bank'), share, log, 10);
  expect([await list(), await list(), await list()]).toEqual([undefined, undefined, []]);

  const key = recordKeyOf('bank', Buffer.from('new'));
  staged.push(nameOf(key), nameOf(recordKeyOf('other', Buffer.from('new'))));
  expect((await list())?.map(nameOf)).toEqual([nameOf(key)]);
});
