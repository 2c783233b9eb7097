import type { NodeId } from '../../core/identity.ts';

/**
 * Returns the best replica to query next, outside of `excludedBits`. `helps` returns how many of a replica's groups still need
 * responses. The first candidate wins a tie.
 */
export function mostHelpful(
  candidates: readonly NodeId[],
  excludedBits: number,
  helps: (bit: number) => number,
): NodeId | undefined {
  let best: NodeId | undefined;
  let bestHelps = 0;
  for (let index = 0; index < candidates.length; index++) {
    const bit = 1 << index;
    const count = (excludedBits & bit) === 0 ? helps(bit) : 0;
    if (count <= bestHelps) continue;
    best = candidates[index];
    bestHelps = count;
  }
  return best;
}
