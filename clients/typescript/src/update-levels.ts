/** Chooses the consistency level of an update's reads, which must reach a majority but should not leave the region needlessly. */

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
    options: GetOptions,
    write: Level,
    get: (options: GetOptions) => Promise<GetResult>,
  ): Promise<GetResult> {
    if (options.consistency !== undefined || options.replicas !== undefined) return await get(options);
    let isLocalRead = isLocal(write);
    if (this.#hasRegions && !isLocalRead) {
      const found = await get(options);
      if (majorities.includes(found.report.achieved)) return found;
      isLocalRead = isLocal(found.report.achieved);
    }
    const found = await get({ ...options, consistency: isLocalRead ? 'LOCAL_QUORUM' : 'QUORUM' });
    this.#hasRegions ||= found.report.region !== undefined;
    return found;
  }
}
