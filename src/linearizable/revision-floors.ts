import { allAcceptors } from '../core/cluster-map/acceptor-groups.ts';
import type { AskedKey } from '../core/cluster-map/voting-stores.ts';
import type { AskedResponse } from '../replica/core/acceptor-query.ts';
import { type QuorumReadParts, quorumReadMs } from './quorum-read.ts';

/**
 * Returns true if an acceptor of the key has exactly this revision floor, so a read of the absent key may have returned it. Unlike
 * `reconcileFloors`, this writes nothing. An acceptor that doesn't respond in time is left out.
 */
export function hasFloor(parts: QuorumReadParts, key: AskedKey, revision: number): Promise<boolean> {
  const { env, owners, client, layout, regions } = parts;
  const { promise, resolve } = Promise.withResolvers<boolean>();
  const waitMs = quorumReadMs + regions.allowanceMs(key);
  const timer = env.timers.after(waitMs, () => resolve(false));
  const stores = allAcceptors(owners.groupsOf(key));
  let pending = stores.length;
  const hear = (response: AskedResponse): void => {
    if (response.kind === 'done' && response.floor === revision) resolve(true);
    if (--pending === 0) resolve(false);
  };
  const query = { kind: 'show', round: 0, isStampEnough: true } as const;
  for (const store of stores) {
    const node = owners.nodeOf(store);
    if (node === undefined) hear({ kind: 'unanswered', isSent: false });
    else client.ask(node, { key, store, query }, waitMs, hear, layout.version);
  }
  return promise.finally(() => timer.cancel());
}
