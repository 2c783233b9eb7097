/** Reads the keys of the multi-region campaigns. */

import { Client, type ConsistencyLevel, type GetResult } from '../../../clients/typescript/src/index.ts';
import { forEachConcurrently } from '../../../src/env/async.ts';
import { type RealCluster, until } from '../../support/clusters/real-cluster.ts';
import type { KeyState, Write } from './journal.ts';

export const bucket = 'default';

export function endpointsOf(cluster: RealCluster, region: string): string[] {
  return cluster.nodesIn(region).map(({ address }) => address);
}

export function keysOf(journal: readonly Write[]): string[] {
  return [...new Set(journal.map(({ key }) => key))];
}

export function valuesOf(result: GetResult): string[] {
  if (result.state === 'absent') return [];
  const versions = result.state === 'found' ? [result.version] : result.versions;
  return versions.flatMap((version) =>
    version.kind === 'value' ? [Buffer.from(version.value.data).toString()] : [],
  );
}

/** Reads every key through the nodes of one region. */
export async function readStates(
  endpoints: readonly string[],
  keys: readonly string[],
  consistency: ConsistencyLevel,
): Promise<ReadonlyMap<string, KeyState>> {
  using client = new Client(endpoints, { read: { consistency } });
  const stateOf = async (key: string): Promise<KeyState> => {
    if (key.startsWith('counter-')) return Number(await client.counter(bucket, key).value());
    if (key.startsWith('set-')) return [...(await client.set(bucket, key).values())];
    return valuesOf(await client.get(bucket, key));
  };
  const states = new Map<string, KeyState>();
  // Only errors are retried, so a read gets no second chance to return the right state.
  await forEachConcurrently(keys, 16, (key) =>
    until(async () => states.set(key, await stateOf(key)).has(key)),
  );
  return states;
}
