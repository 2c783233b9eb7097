/**
 * Notifies a peer that is back on an earlier store, for example after it has run on an empty directory because its volume wasn't
 * mounted. The store lacks the writes that the peer acknowledged in between, and only other nodes can know that.
 */

import type { NodeContext } from '../context/node-context.ts';
import type { NodeId } from '../core/identity.ts';
import { type BackgroundService, TaskGroup } from '../env/background-service.ts';
import { ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../membership/peers.ts';
import { request } from '../peer-link/peer-request.ts';
import { logFailure } from '../storage/log-failure.ts';
import type { ExchangeLog } from './anti-entropy/exchange-log.ts';

export interface ReturnedStoresDependencies extends Pick<NodeContext, 'env' | 'log'> {
  readonly peers: Pick<Peers, 'isUp' | 'background' | 'onViewChange'>;
  readonly exchanges: Pick<ExchangeLog, 'returnedStores'>;
}

const timeoutMs = 3_000;
/** The delay is short, because quorum reads rely on the store until it has been notified. */
const retryMs = 10;

export class ReturnedStores implements BackgroundService {
  readonly #deps: ReturnedStoresDependencies;
  readonly #tasks: TaskGroup;
  readonly #notifying = new Set<NodeId>();

  constructor(dependencies: ReturnedStoresDependencies) {
    const { env, log } = dependencies;
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(env.timers, logFailure(log, 'notifying a peer that is on an earlier store'));
  }

  start(): void {
    this.#deps.peers.onViewChange(() => this.#advance());
    this.#advance();
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  #advance(): void {
    const { peers, exchanges } = this.#deps;
    for (const [peer, store] of exchanges.returnedStores)
      if (!this.#notifying.has(peer) && peers.isUp(peer))
        void this.#tasks.run(() => this.#notify(peer, store));
  }

  async #notify(peer: NodeId, returnedStore: number): Promise<void> {
    const { peers, exchanges } = this.#deps;
    this.#notifying.add(peer);
    const outcome = await request(peers.background(peer), 'readChange', { returnedStore }, { timeoutMs });
    const isUnsupported = outcome.kind === 'error' && outcome.error.kind === ReplicaError_Kind.KIND_INVALID;
    if ((outcome.kind === 'reply' || isUnsupported) && exchanges.returnedStores.get(peer) === returnedStore)
      exchanges.returnedStores.delete(peer);
    this.#tasks.after(retryMs, () => {
      this.#notifying.delete(peer);
      this.#advance();
    });
  }
}
