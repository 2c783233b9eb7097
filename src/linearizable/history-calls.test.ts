import { expect, test } from 'vitest';
import { ReadHistory, ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import { historyCalls } from './history-calls.ts';
import type { HistoryCopyDependencies } from './history-copy.ts';

test('a map change during the read returns an error, so that the caller retries', async () => {
  const bucketOf = () => ({ conflictPolicy: 'linearizable', replication: 3 });
  const layout = { version: 1, newest: 1, partitions: 8, hash64: () => 0n, bucketOf };
  const page = async () => {
    layout.newest++;
    return { entries: [] };
  };
  const deps = { layout, store: { requests: { page } }, acceptor: { own: () => undefined } };
  const { readHistory } = historyCalls(deps as unknown as HistoryCopyDependencies);
  const call = ReadHistory.create({ key: Buffer.from('locks\0k') });
  expect(await readHistory(call, { node: 'a', deadlineMs: 1_000, mapVersion: 1 })).toMatchObject({
    $case: 'error',
    value: { kind: ReplicaError_Kind.KIND_WRONG_LAYOUT, layoutVersion: 2 },
  });
});
