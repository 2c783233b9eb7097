/**
 * A verdict is a node's report that one of its monitored peers is suspect or failed. Gossip carries the verdict to the nodes that
 * don't monitor that peer. It also reaches the peer itself, which can then refute the verdict (SWIM: Das, Gupta, Motivala, DSN
 * 2002, section 4.2).
 *
 * Verdicts are secondhand, so they never determine the state or the phi of a directly monitored peer.
 */

/** A report that a node is suspect or failed. No verdicts are published about nodes that are up. */
export interface Verdict {
  /** The suspected node. */
  readonly node: string;
  readonly state: 'suspect' | 'failed';
  /** The incarnation of the suspected node. That node can refute the verdict by announcing a higher incarnation. */
  readonly incarnation: number;
}

export interface HeardVerdict extends Verdict {
  /** The node that published the verdict. */
  readonly by: string;
}

/** The maximum number of verdicts that a node publishes. A node never monitors more peers than this in its own region. */
export const verdictsMax = 64;

/**
 * The number of `failed` verdicts needed to declare an unmonitored peer failed. One isn't enough, because the monitor itself may be
 * cut off from the network.
 */
export const failedVerdictsMin = 2;

/** Returns an unmonitored peer's state. Ignores a verdict if it names an old incarnation or its author isn't `credible`. */
export function stateByVerdicts(
  verdicts: Iterable<HeardVerdict>,
  incarnation: number,
  credible: (by: string) => boolean,
): { readonly state: 'up' | 'suspect' | 'failed'; readonly by: readonly string[] } {
  const current = [...verdicts].filter(
    (verdict) => verdict.incarnation >= incarnation && credible(verdict.by),
  );
  const failed = current.filter((verdict) => verdict.state === 'failed').map((verdict) => verdict.by);
  if (failed.length >= failedVerdictsMin) return { state: 'failed', by: failed };
  if (current.length > 0) return { state: 'suspect', by: current.map((verdict) => verdict.by) };
  return { state: 'up', by: [] };
}
