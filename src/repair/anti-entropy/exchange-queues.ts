/**
 * Assigns peers to queues, each of which runs one exchange at a time. This node's region has one queue. Every other region has its
 * own queues, so that an exchange that stalls on a broken link delays neither local repairs nor the other regions.
 */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import type { NodeId } from '../../core/identity.ts';
import { Semaphore } from '../../env/async.ts';

/** An exchange across the WAN takes up to a few seconds, so one queue can serve only a few peers in each interval. */
const peersPerQueue = 4;
const queuesPerRegionMax = 8;

export class ExchangeQueue {
  readonly #turn = new Semaphore(1);
  /** The number of running and waiting exchanges. */
  #length = 0;

  get isBusy(): boolean {
    return this.#length > 0;
  }

  /** Runs `work` after all earlier calls have finished. */
  async run<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#length++;
    try {
      return await this.#turn.run(work);
    } finally {
      this.#length--;
    }
  }
}

export class ExchangeQueues {
  readonly local: ExchangeQueue = new ExchangeQueue();
  readonly #remote = new Map<string, ExchangeQueue>();
  readonly #byPeer = new Map<NodeId, ExchangeQueue>();

  get remote(): readonly ExchangeQueue[] {
    return [...this.#remote.values()];
  }

  of(peer: NodeId): ExchangeQueue {
    return this.#byPeer.get(peer) ?? this.local;
  }

  /** Applies a cluster map, and returns the queues that it adds. */
  follow({ region: own, others }: Pick<ClusterLayout, 'region' | 'others'>): readonly ExchangeQueue[] {
    const known = this.#remote.size;
    this.#byPeer.clear();
    for (const [region, members] of Map.groupBy(others, (member) => member.region)) {
      if (region === undefined || region === own) continue;
      const count = Math.min(queuesPerRegionMax, Math.ceil(members.length / peersPerQueue));
      for (const [at, { id }] of members.entries()) {
        const name = `${region} ${at % count}`;
        const queue = this.#remote.get(name) ?? new ExchangeQueue();
        this.#remote.set(name, queue);
        this.#byPeer.set(id, queue);
      }
    }
    return this.remote.slice(known);
  }
}
