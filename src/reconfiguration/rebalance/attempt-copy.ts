/**
 * Gives a new replica the request history of the old ones (core/causality/request-history.ts). It runs in the joint phase, after the
 * records have synced, so the new replica records every later attempt itself. Entries don't name their partition, so it copies all of
 * a source's recent ones. An entry for another key is harmless.
 */

import type { NodeContext } from '../../context/node-context.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Peers } from '../../membership/peers.ts';
import { isUnsupported, request } from '../../peer-link/peer-request.ts';
import type { PeerCallHandlers } from '../../peer-link/served-calls.ts';

export interface AttemptCopyDependencies extends Pick<NodeContext, 'layout' | 'store'> {
  readonly peers: Pick<Peers, 'background'>;
}

const timeoutMs = 10_000;

/** Returns false if the copy is incomplete and should be retried. Rejects with EngineError. */
export async function copyAttempts(deps: AttemptCopyDependencies, signal: AbortSignal): Promise<boolean> {
  const sources = sourcesOf(deps);
  let gaps = 0;
  for (const source of sources) {
    const result = await copyFrom(deps, source, signal);
    if (result === 'failed') return false;
    if (result === 'has-gap') gaps++;
  }
  if (2 * gaps > sources.size) deps.store.attempts.noteGap();
  return true;
}

export function attemptCalls({
  store,
}: Pick<NodeContext, 'store'>): Required<Pick<PeerCallHandlers, 'readAttempts'>> {
  return {
    // Copy the bytes, because the request's buffer may be reused during the disk read.
    readAttempts: async ({ after }) => ({
      $case: 'attemptPage',
      value: await store.attempts.page(new Uint8Array(after)),
    }),
  };
}

/** Returns the other replicas of the partitions that this node is gaining. */
function sourcesOf({ layout }: AttemptCopyDependencies): ReadonlySet<NodeId> {
  const self = layout.self.id;
  const sources = new Set<NodeId>();
  for (const ownerClass of layout.classNumbers)
    for (const partition of layout.heldPartitions(ownerClass, self))
      if (layout.isComing(ownerClass, partition, self))
        for (const node of layout.placementFor(ownerClass).replicas(partition)) sources.add(node);
  for (const node of [self, ...(layout.map.change?.without ?? [])]) sources.delete(node);
  return sources;
}

export async function copyFrom(
  { store, peers }: AttemptCopyDependencies,
  source: NodeId,
  signal: AbortSignal,
): Promise<'copied' | 'has-gap' | 'failed'> {
  let after: Uint8Array = new Uint8Array(0);
  while (!signal.aborted) {
    const outcome = await request(peers.background(source), 'readAttempts', { after }, { timeoutMs });
    if (outcome.kind !== 'reply') return isUnsupported(outcome) ? 'copied' : 'failed';
    const { entries, next, hasGap } = outcome.value;
    after = new Uint8Array(next);
    await store.attempts.adopt(entries);
    if (after.length === 0) return hasGap ? 'has-gap' : 'copied';
  }
  return 'failed';
}
