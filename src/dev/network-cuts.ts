/** Tracks which pairs of nodes can't reach each other, and tells the nodes. `cuttable-network.ts` is the nodes' side. */

import { NODES_MAX, planPorts } from '../supervisor/port-plan.ts';
import type { Supervisor } from '../supervisor/supervisor.ts';
import type { LinksMessage } from './cuttable-network.ts';
import type { DevRegions } from './dev-regions.ts';

/** How long to wait for a node to confirm a change. A node that takes longer still applies the change. */
const confirmMs = 5_000;

/** Each side lists nodes or regions. A region includes the nodes that are added to it later. */
export interface Cut {
  readonly one: readonly string[];
  /** Default: all other nodes, including those that are added later. */
  readonly other?: readonly string[] | undefined;
}

export class NetworkCuts {
  /** When the latest cut was healed, on the clock of `performance.now`. */
  healedMs: number | undefined;
  readonly #cluster: Supervisor;
  readonly #portBase: number;
  readonly #regions: DevRegions;
  #cuts: Cut[] = [];
  #sequence = 0;

  constructor(cluster: Supervisor, regions: DevRegions, portBase: number) {
    this.#regions = regions;
    this.#cluster = cluster;
    this.#portBase = portBase;
  }

  isCut(one: string, other: string): boolean {
    return this.#cuts.some((cut) => this.#separates(cut, one, other) || this.#separates(cut, other, one));
  }

  /** True if the network is cut, but only between whole regions. */
  get isCutBetweenRegions(): boolean {
    return (
      this.#cuts.length > 0 &&
      this.#cuts.every(({ one }) => one.every((name) => this.#regions.names.includes(name)))
    );
  }

  /** Describes each cut, as in "us cannot reach eu". */
  get descriptions(): string[] {
    return this.#cuts.map((cut) => `${cut.one.join(', ')} cannot reach ${this.otherSide(cut).join(', ')}`);
  }

  /**
   * Returns the other side of a cut. The result lists regions if the cut is between regions, and nodes
   * otherwise.
   */
  otherSide({ one, other }: Cut): readonly string[] {
    const regions = this.#regions;
    const rest = this.#cluster.ids.filter((id) => !one.some((name) => regions.covers(name, id)));
    const isRegional = one.every((name) => regions.names.includes(name));
    return other ?? (isRegional ? [...new Set(rest.map((id) => regions.of(id) ?? id))] : rest);
  }

  /** Groups `ids` into the sets of nodes that can reach each other, largest first. */
  sides(ids: readonly string[] = this.#cluster.ids): string[][] {
    const sides: string[][] = [];
    // If two regions are cut off from each other, a third region can still reach both. Group its nodes with
    // the first side.
    for (const id of ids) {
      const side = sides.find((members) => members.every((member) => !this.isCut(id, member)));
      if (side === undefined) sides.push([id]);
      else side.push(id);
    }
    return sides.sort((one, other) => other.length - one.length);
  }

  /** The nodes that can serve a request, grouped like `sides`. */
  get servingSides(): string[][] {
    return this.sides(this.#cluster.ids.filter((id) => this.#cluster.state(id) === 'ready'));
  }

  async cut(cut: Cut): Promise<void> {
    const { ids } = this.#cluster;
    const isNew = (id: string): boolean =>
      ids.some((other) => this.#separates(cut, id, other) && !this.isCut(id, other));
    if (ids.some(isNew)) this.#cuts.push(cut);
    await this.#tellAll();
  }

  async heal(): Promise<void> {
    if (this.#cuts.length > 0) this.healedMs = performance.now();
    this.#cuts = [];
    await this.#tellAll();
  }

  /** Sends a node the state of its links. A node that is starting waits for this message. */
  tell(id: string): LinksMessage {
    const peers = planPorts(NODES_MAX, this.#portBase).filter((peer) => this.isCut(id, peer.id));
    const message: LinksMessage = {
      sequence: ++this.#sequence,
      cutPorts: peers.map(({ peer }) => peer),
      routes: this.#regions.routesFrom(id),
    };
    this.#cluster.notify(id, message);
    return message;
  }

  /**
   * Sets up the proxies for a node that is about to start, and sends the updated routes and cuts to the
   * running nodes.
   */
  async introduce(id: string): Promise<void> {
    if (this.#regions.of(id) === undefined) return;
    await this.#regions.openProxiesTo(id);
    for (const other of this.#cluster.ids) this.tell(other);
  }

  #separates({ one, other }: Cut, from: string, to: string): boolean {
    const has = (side: readonly string[], id: string): boolean =>
      side.some((name) => this.#regions.covers(name, id));
    return has(one, from) && (other === undefined ? !has(one, to) : has(other, to));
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
