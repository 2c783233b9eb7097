/** Exports a million keys, imports them into a new cluster and exports them again. The two exports must be identical. */

import { execFile } from 'node:child_process';
import { mkdtemp, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { fileLines } from '../../src/cli/export/line-reader.ts';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { program } from '../support/clusters/program.ts';
import { bulkWrite } from './bulk-writer.ts';
import { atLeast, atMost, type Campaign, shown } from './campaign.ts';
import { SurvivalCluster } from './survival-cluster.ts';

const run = promisify(execFile);
const valueBytes = 100;

export const exportAndImport: Campaign = {
  name: 'export',
  describes: 'exports all keys, imports them into a new cluster and exports again; the exports must match',
  defaults: { seconds: 0, keys: 1_000_000, rounds: 1, nodes: 3 },
  async run({ nodes, engine, keys, say }) {
    const directory = await mkdtemp(join(tmpdir(), 'kindred-survive-export-'));
    const file = (name: string): string => join(directory, `${name}.jsonl.gz`);
    try {
      let exportSeconds: number;
      {
        await using cluster = await SurvivalCluster.start({ nodes, engine });
        await cluster.allUp(60_000);
        say(`writing ${keys.toLocaleString('en')} keys`);
        await bulkWrite({
          through: cluster.nodes,
          keys: keysOf(keys),
          makeValue: (key) => Buffer.concat([key, Buffer.alloc(valueBytes)], valueBytes),
          level: ConsistencyLevel.CONSISTENCY_LEVEL_ALL,
          buffered: true,
        });
        say('exporting');
        exportSeconds = await kindred(cluster, 'export', '--output', file('first'));
      }
      await using other = await SurvivalCluster.start({ nodes, engine });
      await other.allUp(60_000);
      say('importing');
      const importSeconds = await kindred(other, 'import', file('first'));
      say('exporting again');
      await kindred(other, 'export', '--output', file('second'));
      const [first, second] = await Promise.all([endOf(file('first')), endOf(file('second'))]);
      return [
        atLeast('keys exported', first.records, keys, ''),
        shown('keys exported per second', keys / exportSeconds),
        shown('keys imported per second', keys / importSeconds),
        shown('file size', (await stat(file('first'))).size / 1e6, 'MB'),
        atLeast('keys exported from the new cluster', second.records, keys, ''),
        atMost('checksums that differ', first.crc32 === second.crc32 ? 0 : 1, 0, '', 0),
      ];
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  },
};

function* keysOf(count: number): Generator<Buffer, void, undefined> {
  for (let at = 0; at < count; at++) yield Buffer.from(`user/${at}`);
}

/** Runs the CLI and returns the elapsed time in seconds. */
async function kindred({ nodes }: SurvivalCluster, ...args: readonly string[]): Promise<number> {
  const endpoints = nodes.map(({ host, ports }) => `${host}:${ports.client}`).join(',');
  const startedMs = performance.now();
  await run(process.execPath, [program, ...args, '--endpoint', endpoints]);
  return (performance.now() - startedMs) / 1000;
}

/** Parses an export's last line. Both clusters have the same partitions, so the record order and the checksums must match. */
async function endOf(path: string): Promise<{ readonly records: number; readonly crc32: string }> {
  let last = '';
  for await (const line of fileLines(path)) last = line;
  return (JSON.parse(last) as { end: { records: number; crc32: string } }).end;
}
