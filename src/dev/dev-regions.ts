/** The regions of a development cluster, and the proxies that delay the traffic between them. */

import { escapeControls } from '../core/control-characters.ts';
import { portsOf } from '../supervisor/port-plan.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import type { DataFolder } from './data-folder.ts';
import { Wan } from './wan.ts';

export class DevRegions {
  /** Empty if the cluster was created without regions. */
  readonly names: readonly string[];
  readonly #folder: DataFolder;
  readonly #portBase: number;
  readonly #wan: Wan;
  /** For each region, a table that maps a remote node's peer port to the port of its proxy. */
  readonly #routes: ReadonlyMap<string | undefined, Record<number, number>>;
  #delayMs: number;

  constructor(folder: DataFolder, portBase: number) {
    this.names = folder.regions;
    this.#folder = folder;
    this.#portBase = portBase;
    this.#delayMs = folder.delayMs;
    this.#wan = new Wan(this.names, this.#delayMs);
    this.#routes = new Map(this.names.map((name) => [name, {}]));
  }

  /** The round-trip time between two regions. */
  get delayMs(): number {
    return this.#delayMs;
  }

  /** Throws UsageError. */
  setDelay(ms: number): void {
    if (this.names.length < 2)
      throw new UsageError(
        'a delay applies between regions. To get two, run: kindred dev --ephemeral --regions eu,us',
      );
    this.#delayMs = ms;
    this.#wan.setRoundTrip(ms);
  }

  of(id: string): string | undefined {
    const region = this.#folder.regionOf(id);
    return this.names.find((name) => name === region);
  }

  /** Returns true if `name` is the node's ID or its region. */
  covers(name: string, id: string): boolean {
    return name === id || name === this.of(id);
  }

  /** Throws UsageError unless `name` is a region or one of `ids`. */
  requireName(name: string, ids: readonly string[]): void {
    if (ids.includes(name) || this.names.includes(name)) return;
    const nodes = `${escapeControls(name)}: the nodes are ${ids.join(', ')}`;
    throw new UsageError(
      this.names.length === 0
        ? `there is no node ${nodes}`
        : `there is no node or region ${nodes}, and the regions are ${this.names.join(', ')}`,
    );
  }

  /** Starts the proxies through which the other regions reach a node. */
  async openProxiesTo(id: string): Promise<void> {
    const to = this.of(id);
    const { peer } = portsOf(id, this.#portBase);
    for (const from of this.names) {
      const routes = this.#routes.get(from) ?? {};
      if (to !== undefined && from !== to) routes[peer] ??= await this.#wan.proxy(from, to, peer);
    }
  }

  routesFrom(id: string): Readonly<Record<number, number>> {
    return this.#routes.get(this.of(id)) ?? {};
  }

  close(): Promise<void> {
    return this.#wan.close();
  }
}
