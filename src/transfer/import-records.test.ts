// @module-tag gate

import { expect, onTestFinished, test } from 'vitest';
import { startLocalNodes } from '../../test/support/clusters/local-nodes.ts';
import { ExportedRecord } from '../gen/kindred/v1/export.ts';
import { slicesOf } from './value-size.ts';

function setOf(key: string, length: number): ExportedRecord {
  const dot = { replica: 7, epoch: 1, counter: 1 };
  const members = Array.from({ length }, (_, at) => Buffer.from(`${at}`));
  return ExportedRecord.fromPartial({
    key: { key: Buffer.from(key) },
    clock: { entries: [dot] },
    versions: [{ version: { dot, body: { $case: 'merged', value: { set: { members } } } } }],
  });
}

test('a message that is imported in slices gets one response, which names the failed records by their position', async () => {
  const cluster = await startLocalNodes(1, { cluster: { partitions: 8 } });
  onTestFinished(() => cluster.stop());
  const records = [setOf('first', 1_000), setOf('huge', 20_000), setOf('last', 1_000)];
  expect(slicesOf(records)).toHaveLength(3);
  async function* messages() {
    yield { records };
  }
  expect(await Array.fromAsync(cluster.node('n1').clients.exports.import(messages()))).toMatchObject([
    {
      merged: 2,
      failures: [{ index: 1, status: { message: expect.stringContaining('has 20,001 members') } }],
    },
  ]);
});
