/**
 * Puts each node in its own network namespace, bridged to the clients in the root namespace. The receiver's firewall drops packets
 * silently, as in a real network failure. Requires root, iproute2 and nftables.
 */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { RunDirectory } from '../campaign/run-directory.ts';
import type { ChaosNetwork, DirectedLink } from './network.ts';
import { pathOf, runProgram } from './program.ts';

const firstAddress = 11;

export class NamespaceNetwork implements ChaosNetwork {
  readonly #directory: RunDirectory;
  readonly #nodes: number;
  #dirty = new Set<number>();

  private constructor(directory: RunDirectory, nodes: number) {
    this.#directory = directory;
    this.#nodes = nodes;
  }

  static async make(directory: RunDirectory, nodes: number): Promise<NamespaceNetwork> {
    const network = new NamespaceNetwork(directory, nodes);
    const bridge = directory.id;
    await runProgram('ip', 'link', 'add', bridge, 'type', 'bridge');
    await runProgram('ip', 'addr', 'add', `${network.#address(1)}/24`, 'dev', bridge);
    await runProgram('ip', 'link', 'set', bridge, 'up');
    for (let node = 0; node < nodes; node++) await network.#add(node);
    return network;
  }

  hostOf(node: number): string {
    return this.#address(firstAddress + node);
  }

  commandPrefix(node: number): readonly string[] {
    // `ip netns exec` would give the process private mounts, which can't be unmounted from outside.
    const enter = [pathOf('nsenter') ?? 'nsenter', `--net=/run/netns/${this.#name(node)}`];
    // The nodes serve each other without TLS, at addresses that aren't loopback addresses.
    return [...enter, 'env', 'KINDRED_INSECURE=true'];
  }

  async cut(links: readonly DirectedLink[]): Promise<void> {
    await this.lose(links, 100);
  }

  async heal(): Promise<void> {
    await this.cut([]);
  }

  /** The run's directory removes the namespaces, even if this process is killed. */
  async [Symbol.asyncDispose](): Promise<void> {}

  /** Drops each packet on the given links with this probability, and restores all other links. */
  async lose(links: readonly DirectedLink[], percent: number): Promise<void> {
    const chance = percent === 100 ? '' : `numgen random mod 100 < ${percent} `;
    const receivers = new Set([...this.#dirty, ...links.map(({ to }) => to)]);
    this.#dirty = new Set(links.map(({ to }) => to));
    await Promise.all(
      [...receivers].map((to) => {
        const rules = links
          .filter((link) => link.to === to)
          .map(({ from }) => `    ip saddr ${this.hostOf(from)} ${chance}drop`);
        return this.#load(to, rules);
      }),
    );
  }

  /** Atomically replaces a node's firewall rules. */
  async #load(node: number, rules: readonly string[]): Promise<void> {
    const chain = '  chain arriving {\n    type filter hook input priority 0; policy accept;';
    const text = `table ip chaos\ndelete table ip chaos\ntable ip chaos {\n${chain}\n${rules.join('\n')}\n  }\n}\n`;
    const file = join(this.#directory.path, `${this.#name(node)}.nft`);
    writeFileSync(file, text);
    const [enter, ...args] = this.commandPrefix(node) as [string, ...string[]];
    await runProgram(enter, ...args, pathOf('nft') ?? 'nft', '-f', file);
  }

  async #add(node: number): Promise<void> {
    const name = this.#name(node);
    const inside = `${name}i`;
    await runProgram('ip', 'netns', 'add', name);
    await runProgram('ip', 'link', 'add', name, 'type', 'veth', 'peer', 'name', inside, 'netns', name);
    await runProgram('ip', 'link', 'set', name, 'master', this.#directory.id, 'up');
    const within = ['-n', name];
    await runProgram('ip', ...within, 'addr', 'add', `${this.hostOf(node)}/24`, 'dev', inside);
    await runProgram('ip', ...within, 'link', 'set', inside, 'up');
    await runProgram('ip', ...within, 'link', 'set', 'lo', 'up');
  }

  #name(node: number): string {
    if (node >= this.#nodes) throw new RangeError(`there is no node ${node}`);
    return `${this.#directory.id}-n${node + 1}`;
  }

  #address(last: number): string {
    return `10.${this.#directory.subnet.join('.')}.${last}`;
  }
}
