/**
 * Starts clusters that hold many keys. Each store is filled only once per data directory. The servers restart after the fill, so that
 * they don't keep the memory that it made them allocate.
 */

import { existsSync } from 'node:fs';
import { rename, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { stableOwnerClass } from '../../src/core/layout/owner-class.ts';
import type { RealNode } from '../../test/support/clusters/real-cluster.ts';
import { fill } from '../commands/load.ts';
import { storedValueBytes as valueBytes } from '../real-clients/load-program.ts';
import { whole } from '../report/format.ts';
import { notify, type Session } from '../session.ts';
import { bulkLoad, sampleKeys } from './bulk-load.ts';
import type { Cluster } from './cluster.ts';
import { startEtcd } from './cluster-etcd.ts';
import { type KindredOptions, startKindred } from './cluster-kindred.ts';

export interface FilledOptions extends Omit<KindredOptions, 'directory' | 'engine'> {
  readonly nodes: number;
  /** The buckets that get `keys` keys each. */
  readonly filled: readonly string[];
  readonly keys: number;
  /** If true, the benchmark doesn't load the store into the page cache. */
  readonly isCold?: boolean;
  /** Selects a second store with the same keys, so that two such clusters can run at once. */
  readonly isTwin?: boolean;
}

export async function startFilledKindred(session: Session, options: FilledOptions): Promise<Cluster> {
  const { nodes: count, filled, keys, checkout, buckets = [] } = options;
  const { engine } = session;
  const program = checkout === undefined ? 'kindred' : basename(checkout);
  const name = [program, engine, count, ...filled, keys, ...(options.isTwin === true ? ['twin'] : [])].join(
    '-',
  );
  const start = (directory: string): Promise<Cluster> =>
    startKindred({ ...options, directory, engine, keepsPorts: true });
  const startMs = performance.now();
  const onProgress = (written: number): void =>
    notify(`${name}: ${whole(written)} keys written after ${whole((performance.now() - startMs) / 1000)} s`);
  const startAndPut = async (directory: string, puts: number): Promise<Cluster> => {
    const cluster = await session.own(name, () => start(directory));
    for (const bucket of filled)
      await fill(cluster, {
        target: 'kindred',
        keys: puts,
        valueBytes,
        bucket,
        acceptsAnyLevel: true,
        onProgress,
      });
    return cluster;
  };
  // The memory engine would lose its data in a restart.
  if (engine === 'memory') return await startAndPut(join(session.directory, name), keys);
  const directory = await createdOnce(join(session.dataDirectory, name), async (partial) => {
    const isBulk = count <= 3 && keys > sampleKeys;
    const { nodes = [] } = await startAndPut(partial, isBulk ? sampleKeys : keys);
    const { partitionBits } = await (nodes[0] as RealNode).topology.getPlacement({ bucket: '' });
    await session.stop(name);
    const classes = new Map(
      [{ name: 'default' }, ...buckets].map((bucket) => [bucket.name, stableOwnerClass(count)]),
    );
    for (const { data } of isBulk ? nodes : [])
      await bulkLoad(data, { engine, partitions: 2 ** partitionBits, classes, filled, keys, onProgress });
  });
  return { ...(await start(directory)), ...(options.isCold !== true && { cachedDirectory: directory }) };
}

export async function startFilledEtcd(session: Session, keys: number): Promise<Cluster> {
  const name = `etcd-${session.versions.etcd}-${keys}`;
  const directory = await createdOnce(join(session.dataDirectory, name), async (partial) => {
    notify(`writing ${whole(keys)} keys to etcd`);
    // A restarted member loads every Raft entry since its last snapshot, so etcd takes frequent snapshots during the fill.
    const cluster = await session.own(name, () =>
      startEtcd({ directory: partial, flags: ['--snapshot-count=500'] }),
    );
    await fill(cluster, { target: 'etcd', keys, valueBytes });
    await session.stop(name);
  });
  return { ...(await startEtcd({ directory })), cachedDirectory: directory };
}

/** The directory gets its name only when it is complete, so an interrupted fill starts over. */
async function createdOnce(directory: string, create: (partial: string) => Promise<void>): Promise<string> {
  if (existsSync(directory)) return directory;
  const partial = `${directory}.partial`;
  await rm(partial, { recursive: true, force: true });
  await create(partial);
  await rename(partial, directory);
  return directory;
}
