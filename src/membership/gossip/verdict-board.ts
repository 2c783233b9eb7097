/** Where nodes publish what they have found out about others. Gossip spreads it, and the detector declares it here. */

import type { HeardVerdict, Verdict } from '../../core/membership/verdict.ts';

/** Spreads verdicts and incarnations. Its news is second-hand, and a few rounds of gossip old. */
export interface VerdictBoard {
  /** Replaces all published verdicts of this node by these, at most `verdictsMax`. Called only on changes. */
  publish(verdicts: readonly Verdict[]): void;
  /** Announces this node's new incarnation, which refutes all verdicts about older ones. Called only on changes. */
  announce(incarnation: number): void;
  /** The incarnation that the newest generation of a node announced last. 0: none. */
  incarnationOf(node: string): number;
  /** What all other nodes now say about a node, which may be this one: the newest verdict of each. */
  verdictsOn(node: string): Iterable<HeardVerdict>;
  /**
   * Calls back after news has arrived, with every node whose incarnation or verdicts may have changed. That includes this node if
   * it is accused. The callback may publish and announce.
   */
  onNews(listener: (nodes: Iterable<string>) => void): void;
}

/** For a node that gossips with nobody. */
export const noVerdictBoard: VerdictBoard = {
  publish: () => {},
  announce: () => {},
  incarnationOf: () => 0,
  verdictsOn: () => [],
  onNews: () => {},
};
