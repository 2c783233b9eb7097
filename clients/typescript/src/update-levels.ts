/** Chooses the consistency level of an update's reads, which must reach a majority but should not leave the region needlessly. */

import { KindredError } from './error.ts';
import type { ConsistencyLevel, GetOptions } from './options.ts';
import type { GetResult } from './results.ts';

type Level = ConsistencyLevel | undefined;

const majorities: readonly Level[] = ['QUORUM', 'LOCAL_QUORUM', 'EACH_QUORUM', 'ALL', 'LINEARIZABLE'];
const isLocal = (level: Level): boolean => level === 'LOCAL_ONE' || level === 'LOCAL_QUORUM';

export class UpdateLevels {
  /** True if the client's options or an earlier read have shown that the cluster has regions. */
  #hasRegions: boolean;

  constructor(region: string | undefined, defaults: readonly Level[]) {
    this.#hasRegions =
      region !== undefined || defaults.some((level) => isLocal(level) || level === 'EACH_QUORUM');
  }

  /** With regions, reads at the client's or the bucket's default level, and reads again if that was less than a majority. */
  async read(
    given: GetOptions,
    write: Level,
    get: (options: GetOptions) => Promise<GetResult>,
  ): Promise<GetResult> {
    if (given.consistency !== undefined || given.replicas !== undefined) return await get(given);
    // The client's default fallback levels would accept less than a majority.
    const options = { ...given, fallback: given.fallback ?? [] };
    if (isLocal(write)) return await get({ ...options, consistency: 'LOCAL_QUORUM' });
    let failure: KindredError | undefined;
    if (!this.#hasRegions) {
      try {
        const found = await get({ ...options, consistency: 'QUORUM' });
        this.#hasRegions ||= found.report.region !== undefined;
        return found;
      } catch (error) {
        // The cluster may have regions that are cut off from each other. The next read shows whether it has any.
        if (!(error instanceof KindredError && error.reason === 'NOT_ENOUGH_REPLICAS')) throw error;
        failure = error;
      }
    }
    const found = await get(options);
    if (failure !== undefined && found.report.region === undefined) throw failure;
    this.#hasRegions = true;
    return await fromMajority(found, (consistency) => get({ ...options, consistency }));
  }
}

/** Returns `found` if it came from a majority, and otherwise reads again. */
export async function fromMajority(
  found: GetResult,
  get: (consistency: ConsistencyLevel) => Promise<GetResult>,
): Promise<GetResult> {
  const { achieved } = found.report;
  return majorities.includes(achieved) ? found : await get(isLocal(achieved) ? 'LOCAL_QUORUM' : 'QUORUM');
}
