/** Starts the filled clusters that a comparison alternates between, each with its own Go client. */

import { join } from 'node:path';
import { settled } from '../../test/support/clusters/settled.ts';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, hashOf } from '../../tools/releases.ts';
import { fill } from '../commands/load.ts';
import { WorkProbes } from '../profiling/work-counts.ts';
import type { Session } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { otherBucketTypes, startKindred } from '../targets/cluster-kindred.ts';
import { installOrThrow } from './install.ts';
import { LoadProgram, type StoreName, storedValueBytes } from './load-program.ts';

export interface Side extends Disposable {
  /** `this checkout`, a commit or another store. */
  readonly name: string;
  readonly cluster: Cluster;
  readonly program: LoadProgram;
  readonly probes?: WorkProbes | undefined;
}

export interface KindredSideOptions {
  readonly keys: number;
  /** Any of `default` and the names in `otherBucketTypes`. */
  readonly buckets: readonly string[];
  /** The commit to run instead of this checkout. */
  readonly commit?: string | undefined;
  /** Defaults to 3. */
  readonly nodes?: number;
  readonly countsWork?: boolean;
}

export async function kindredSide(session: Session, options: KindredSideOptions): Promise<Side> {
  const { keys, buckets, nodes = 3, countsWork = false } = options;
  const commit = options.commit === undefined ? undefined : await hashOf(options.commit);
  // This checkout starts in the same way as an earlier one, so that only the code differs.
  const checkout = commit === undefined ? root : await checkoutOfRelease(commit);
  const name = commit?.slice(0, 8) ?? 'this checkout';
  const directory = join(session.directory, commit?.slice(0, 8) ?? 'kindred');
  const probes = countsWork ? new WorkProbes(directory, checkout) : undefined;
  const cluster = await session.own(name, () =>
    startKindred({
      directory,
      checkout,
      nodes,
      engine: session.engine,
      buckets: otherBucketTypes.filter((bucket) => buckets.includes(bucket.name)),
      nodeFlags: probes === undefined ? [] : [probes.nodeFlag],
    }),
  );
  if (buckets.includes('linearizable')) await settled(cluster.nodes ?? []);
  for (const bucket of buckets)
    await fill(cluster, { target: 'kindred', bucket, keys, valueBytes: storedValueBytes });
  return await sideOf(name, 'kindred', cluster, probes);
}

/** Returns `undefined` if etcd isn't installed. */
export async function etcdSide(session: Session, keys: number): Promise<Side | undefined> {
  const cluster = await session.cluster('etcd');
  if (cluster === undefined) return undefined;
  await fill(cluster, { target: 'etcd', keys, valueBytes: storedValueBytes });
  return await sideOf('etcd', 'etcd', cluster);
}

export async function sideOf(
  name: string,
  store: StoreName,
  cluster: Cluster,
  probes?: WorkProbes,
): Promise<Side> {
  const program = new LoadProgram(await installOrThrow('go'), store, cluster);
  return { name, cluster, program, probes, [Symbol.dispose]: () => program[Symbol.dispose]() };
}
