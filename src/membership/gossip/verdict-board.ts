/** The interface between the failure detector and gossip. */

import type { HeardVerdict, Verdict } from '../core/verdict.ts';

/** Distributes verdicts and incarnations. Its information is secondhand and lags by a few gossip rounds. */
export interface VerdictBoard {
  /** Replaces this node's published verdicts with at most `verdictsMax` new ones. Called only when the verdicts change. */
  publish(verdicts: readonly Verdict[]): void;
  /** Announces a new incarnation of this node, refuting all verdicts about older ones. Called only when the incarnation changes. */
  announce(incarnation: number): void;
  /** Returns the latest incarnation that a node's current process has announced, or 0 if there is none. */
  incarnationOf(node: string): number;
  /** Returns the current verdicts that other nodes have published about `node`. `node` may be the local node. */
  verdictsOn(node: string): Iterable<HeardVerdict>;
  /**
   * Registers a listener for gossip updates. It receives the nodes whose incarnation or verdicts may have changed. This node is
   * included if another node suspects it. The listener may call `publish` and `announce`.
   */
  onNews(listener: (nodes: Iterable<string>) => void): void;
}

/** A no-op board for a node that doesn't gossip. */
export const noVerdictBoard: VerdictBoard = {
  publish: () => {},
  announce: () => {},
  incarnationOf: () => 0,
  verdictsOn: () => [],
  onNews: () => {},
};
