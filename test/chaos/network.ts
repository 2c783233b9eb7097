/** The network between the nodes of a chaos run. Each direction of a link can fail independently. */

import type { ClusterNetwork } from '../support/clusters/real-cluster.ts';

/** A link between two nodes, identified by their zero-based indexes. */
export interface DirectedLink {
  readonly from: number;
  readonly to: number;
}

export type NetworkKind = 'namespaces' | 'proxies';

export interface ChaosNetwork extends ClusterNetwork, AsyncDisposable {
  /** Silently cuts these links, as if a switch had failed, and restores all others. */
  cut(links: readonly DirectedLink[]): Promise<void>;
  /** Restores all links. */
  heal(): Promise<void>;
}

export function allLinks(nodes: number): readonly DirectedLink[] {
  const numbers = Array.from({ length: nodes }, (_, node) => node);
  return numbers.flatMap((from) => numbers.filter((to) => to !== from).map((to) => ({ from, to })));
}

/** Returns the links from the nodes in `from` to the nodes in `to`. */
export function linksBetween(from: readonly number[], to: readonly number[]): readonly DirectedLink[] {
  return from.flatMap((source) => to.map((target) => ({ from: source, to: target })));
}
