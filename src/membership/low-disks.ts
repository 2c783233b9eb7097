/** Tracks which members have a disk that is short of space or fails its reads. Each node reports its own disk through gossip. */

import type { DiskLevel, DiskLevels } from '../core/disk-reserve.ts';
import type { DiskGuard } from '../storage/disk-guard.ts';
import type { ReadFailures } from '../storage/stores/read-failures.ts';
import type { NodeGossip } from './gossip/node-gossip.ts';

const entry = 'disk';
const readsEntry = 'reads';

export class LowDisks implements DiskLevels {
  readonly #levels = new Map<string, DiskLevel>();
  readonly #failing = new Set<string>();

  constructor(
    self: string,
    guard: Pick<DiskGuard, 'onLevel'>,
    reads: Pick<ReadFailures, 'onChange'>,
    gossip: Pick<NodeGossip, 'state' | 'onNews'>,
  ) {
    guard.onLevel((level) => {
      gossip.state.set(entry, level);
      this.#set(self, level);
    });
    reads.onChange((isFailing) => {
      gossip.state.set(readsEntry, isFailing ? 'failing' : 'ok');
      this.#setFailing(self, isFailing);
    });
    gossip.onNews((news) => {
      for (const { node } of news) {
        this.#set(node, gossip.state.get(node, entry));
        this.#setFailing(node, gossip.state.get(node, readsEntry) === 'failing');
      }
    });
  }

  get isAnyLow(): boolean {
    return this.#levels.size > 0;
  }

  of(node: string): DiskLevel {
    return this.#levels.get(node) ?? 'ok';
  }

  /** Returns true if the node is up but misses writes, because it has no space for them or can't read the records that they change. */
  missesWrites(node: string): boolean {
    return this.of(node) === 'full' || this.#failing.has(node);
  }

  #setFailing(node: string, isFailing: boolean): void {
    if (isFailing) this.#failing.add(node);
    else this.#failing.delete(node);
  }

  #set(node: string, level: string | undefined): void {
    if (level === 'low' || level === 'full') this.#levels.set(node, level);
    else this.#levels.delete(node);
  }
}
