/** Tracks which pairs of nodes can't reach each other, and tells the nodes. `cuttable-network.ts` is the nodes' side. */

import type { LinksMessage } from './cuttable-network.ts';
import type { DevCluster } from './dev-cluster.ts';
import { NODES_MAX, planPorts } from './port-plan.ts';

/** How long to wait for a node to confirm a change. A node that takes longer still applies the change. */
const confirmMs = 5_000;

export class NetworkCuts {
  readonly #cluster: DevCluster;
  readonly #portBase: number;
  /** Each set is cut off from all other nodes, including those that are added later. */
  #cuts: ReadonlySet<string>[] = [];
  #sequence = 0;

  constructor(cluster: DevCluster, portBase: number) {
    this.#cluster = cluster;
    this.#portBase = portBase;
  }

  isCut(one: string, other: string): boolean {
    return this.#cuts.some((cut) => cut.has(one) !== cut.has(other));
  }

  /** Groups `ids` into the sets of nodes that can reach each other, largest first. */
  sides(ids: readonly string[] = this.#cluster.ids): string[][] {
    const sides = Map.groupBy(ids, (id) => ids.find((first) => !this.isCut(id, first)));
    return [...sides.values()].sort((one, other) => other.length - one.length);
  }

  /** The nodes that can serve a request, grouped like `sides`. */
  get servingSides(): string[][] {
    return this.sides(this.#cluster.ids.filter((id) => this.#cluster.state(id) === 'ready'));
  }

  async cut(ids: readonly string[]): Promise<void> {
    const isNew = (id: string): boolean =>
      this.#cluster.ids.some((other) => !ids.includes(other) && !this.isCut(id, other));
    if (ids.some(isNew)) this.#cuts.push(new Set(ids));
    await this.#tellAll();
  }

  async heal(): Promise<void> {
    this.#cuts = [];
    await this.#tellAll();
  }

  /** Sends a node the state of its links. A node that is starting waits for this message. */
  tell(id: string): LinksMessage {
    const peers = planPorts(NODES_MAX, this.#portBase).filter((peer) => this.isCut(id, peer.id));
    const message: LinksMessage = { sequence: ++this.#sequence, cutPorts: peers.map(({ peer }) => peer) };
    this.#cluster.notify(id, message);
    return message;
  }

  async #tellAll(): Promise<void> {
    const cluster = this.#cluster;
    await Promise.all(
      cluster.ids.map(async (id) => {
        const { sequence } = this.tell(id);
        if (cluster.state(id) !== 'ready') return;
        await cluster.waitForMessage(id, (echo) => (echo as LinksMessage).sequence >= sequence, confirmMs);
      }),
    );
  }
}
