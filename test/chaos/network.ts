/** The network between the nodes of a chaos run. Each direction of a link can fail independently. */

/** A link between two nodes, identified by their zero-based indexes. */
export interface DirectedLink {
  readonly from: number;
  readonly to: number;
}

export interface ChaosNetwork {
  readonly kind: 'namespaces' | 'proxies';
  /** Returns the node's host in the cluster configuration, which its peers dial. */
  memberHost(node: number): string;
  /** Returns the host on which the node listens and test clients reach it. */
  listenHost(node: number): string;
  /** Returns the prefix for the command that starts the node. */
  commandPrefix(node: number): readonly string[];
  /** Registers a node's process ID, which identifies the node's connections. */
  started(node: number, pid: number): void;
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
