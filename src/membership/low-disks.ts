/** Tells the other members through gossip when this node is short of disk space, and tracks which of them are. */

import type { DiskLevel, DiskLevels } from '../core/disk-reserve.ts';
import type { DiskGuard } from '../storage/disk-guard.ts';
import type { NodeGossip } from './gossip/node-gossip.ts';

const entry = 'disk';

export class LowDisks implements DiskLevels {
  readonly #levels = new Map<string, DiskLevel>();

  constructor(self: string, guard: Pick<DiskGuard, 'onLevel'>, gossip: Pick<NodeGossip, 'state' | 'onNews'>) {
    guard.onLevel((level) => {
      gossip.state.set(entry, level);
      this.#set(self, level);
    });
    gossip.onNews((news) => {
      for (const { node } of news) this.#set(node, gossip.state.get(node, entry));
    });
  }

  get isAnyLow(): boolean {
    return this.#levels.size > 0;
  }

  of(node: string): DiskLevel {
    return this.#levels.get(node) ?? 'ok';
  }

  #set(node: string, level: string | undefined): void {
    if (level === 'low' || level === 'full') this.#levels.set(node, level);
    else this.#levels.delete(node);
  }
}
