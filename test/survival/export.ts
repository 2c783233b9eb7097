/** Exports a million keys, imports them into a new cluster and exports them again. The two exports must be identical. */

import { stat } from 'node:fs/promises';
import { join } from 'node:path';
import { fileLines } from '../../src/backup/line-reader.ts';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { atLeast, type Campaign, none, shown } from '../campaign/campaign.ts';
import { runKindred, startCluster } from '../campaign/campaign-cluster.ts';
import type { RealCluster } from '../support/clusters/real-cluster.ts';
import { bulkWrite, numberedKeys } from './bulk-writer.ts';

export const exportAndImport: Campaign = {
  name: 'export',
  describes: 'exports all keys, imports them into a new cluster and exports again; the exports must match',
  defaults: { keys: 1_000_000, nodes: 3 },
  async run(options) {
    const { keys, say } = options;
    const file = (name: string): string => join(options.directory.path, `${name}.jsonl.gz`);
    let exportSeconds: number;
    {
      await using cluster = await startCluster(options);
      say(`writing ${keys.toLocaleString('en')} keys`);
      await bulkWrite({
        through: cluster.nodes,
        keys: numberedKeys('user', keys),
        level: ConsistencyLevel.CONSISTENCY_LEVEL_ALL,
        buffered: true,
      });
      say('exporting');
      exportSeconds = await kindred(cluster, 'export', '--output', file('first'));
    }
    await using other = await startCluster(options);
    say('importing');
    const importSeconds = await kindred(other, 'import', file('first'));
    say('exporting again');
    await kindred(other, 'export', '--output', file('second'));
    const [first, second] = await Promise.all([endOf(file('first')), endOf(file('second'))]);
    return [
      atLeast('keys exported', first.records, keys),
      shown('keys exported per second', keys / exportSeconds),
      shown('keys imported per second', keys / importSeconds),
      shown('file size', (await stat(file('first'))).size / 1e6, 'MB'),
      atLeast('keys exported from the new cluster', second.records, keys),
      none('checksums that differ', first.crc32 === second.crc32 ? 0 : 1),
    ];
  },
};

/** Runs the CLI and returns the elapsed time in seconds. */
async function kindred({ nodes }: RealCluster, ...args: readonly string[]): Promise<number> {
  const startedMs = performance.now();
  await runKindred(nodes, ...args);
  return (performance.now() - startedMs) / 1000;
}

/** Parses an export's last line. Both clusters have the same partitions, so the record order and the checksums must match. */
async function endOf(path: string): Promise<{ readonly records: number; readonly crc32: string }> {
  let last = '';
  for await (const line of fileLines(path)) last = line;
  return (JSON.parse(last) as { end: { records: number; crc32: string } }).end;
}
