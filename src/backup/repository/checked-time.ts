/** The time of a backup. Pruning trusts the times in a repository, so a wrong clock must not add any. */

import { formatDurationMs } from '../../toolkit/output/duration-text.ts';
import { CommandError } from '../../toolkit/output/terminal.ts';
import { clockSkewMsMax } from '../core/chains.ts';
import type { RepositoryEnv } from './object-store.ts';

export function nowMs({ clock }: Pick<RepositoryEnv, 'clock'>): number {
  return Math.floor(clock.wallMicros() / 1000);
}

/** Returns this machine's time. Throws CommandError if it is far from the cluster's. */
export function checkedTimeMs(env: RepositoryEnv, clusterMs: number | undefined): number {
  const ownMs = nowMs(env);
  if (clusterMs === undefined || Math.abs(ownMs - clusterMs) <= clockSkewMsMax) return ownMs;
  const offset = `${formatDurationMs(Math.abs(ownMs - clusterMs))} ${ownMs > clusterMs ? 'ahead of' : 'behind'}`;
  throw new CommandError(
    `this machine's clock is ${offset} the cluster's, so no backup was made. Correct the clock`,
  );
}
