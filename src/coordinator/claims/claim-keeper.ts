/**
 * Carries a replica's claims across restarts. A clean stop saves them. After a crash, the replica copies those of the other replicas,
 * because every claim that led to a dot was granted by at least one of them too.
 */

import type { NodeContext } from '../../context/node-context.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { Peers } from '../../membership/peers.ts';
import { isUnsupported, request } from '../../peer-link/peer-request.ts';
import { logFailure } from '../../storage/log-failure.ts';
import { type ClaimCopy, ClaimTable } from '../core/claim-table.ts';

export interface ClaimKeeperDependencies
  extends Pick<NodeContext, 'self' | 'env' | 'log' | 'layout' | 'store'> {
  readonly peers: Pick<Peers, 'link' | 'isUp' | 'onViewChange'>;
}

/** A claim takes about 300 bytes. A healthy replica holds only those of the last 50 ms. */
const limits = { windowMs: 600_000, claimsMax: 50_000 };
const intervalMs = 1_000;
const copyTimeoutMs = 5_000;

export class ClaimKeeper implements BackgroundService {
  readonly table: ClaimTable;
  readonly #deps: ClaimKeeperDependencies;
  readonly #tasks: TaskGroup;
  /** The gaps that each peer had when its claims were copied, or `undefined` while the copy is in flight. */
  readonly #copied = new Map<NodeId, ReadonlySet<number> | undefined>();
  /** The other replicas of each partition whose gap may still be closed. */
  readonly #awaited = new Map<PartitionId, ReadonlySet<NodeId>>();
  #stopWatching: (() => void) | undefined;

  constructor(dependencies: ClaimKeeperDependencies) {
    const { env, log, layout, store } = dependencies;
    const { partitions } = layout;
    const { savedClaims, isFounder, openedAtMark } = store.identity;
    const held = new Set(layout.classNumbers.flatMap((each) => layout.heldPartitions(each, layout.self.id)));
    const hasNeverServed = isFounder && openedAtMark === 0;
    const start = (savedClaims === undefined ? undefined : (JSON.parse(savedClaims) as ClaimCopy)) ?? {
      tags: [],
      gaps: hasNeverServed ? [] : [...held],
    };
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(env.timers, logFailure(log, 'copying claims'));
    this.table = new ClaimTable(() => env.clock.monotonicMs(), start, { ...limits, partitions });
    for (const partition of start.gaps) this.#awaited.set(partition, this.#othersOf(partition));
  }

  start(): void {
    this.#stopWatching = this.#deps.peers.onViewChange(() => this.#copyAll());
    this.#tasks.every(intervalMs, () => {
      this.table.expire();
      this.#copyAll();
    });
    this.#closeGaps();
    this.#copyAll();
  }

  stop(): Promise<void> {
    this.#stopWatching?.();
    return this.#tasks.stop();
  }

  /** Call this once no more claims can arrive, and before the store is closed. */
  save(): void {
    this.#deps.store.identity.saveClaims(JSON.stringify(this.table.copy()));
  }

  #othersOf(partition: PartitionId): ReadonlySet<NodeId> {
    const { layout, self } = this.#deps;
    const sets = layout.classNumbers.map((each) => layout.ownersOf(each, partition).replicas);
    const replicas = sets.filter((nodes) => nodes.includes(self)).flat();
    return new Set(replicas.filter((node) => node !== self));
  }

  #copyAll(): void {
    const { peers } = this.#deps;
    for (const [partition, nodes] of this.#awaited) {
      if (!this.table.hasGap(partition)) this.#awaited.delete(partition);
      else
        for (const node of nodes)
          if (!this.#copied.has(node) && peers.isUp(node)) void this.#tasks.run(() => this.#copyFrom(node));
    }
  }

  async #copyFrom(node: NodeId): Promise<void> {
    this.#copied.set(node, undefined);
    const outcome = await request(
      this.#deps.peers.link(node),
      'copyClaims',
      {},
      { timeoutMs: copyTimeoutMs },
    );
    if (outcome.kind !== 'reply' && !isUnsupported(outcome)) {
      this.#copied.delete(node);
      return;
    }
    const { tags, gaps } = outcome.kind === 'reply' ? outcome.value : { tags: [], gaps: [] };
    this.table.adopt(tags);
    this.#copied.set(node, new Set(gaps));
    this.#closeGaps();
  }

  #closeGaps(): void {
    for (const [partition, nodes] of this.#awaited) {
      const copies = [...nodes].map((node) => this.#copied.get(node));
      if (copies.includes(undefined)) continue;
      this.#awaited.delete(partition);
      if (copies.every((gaps) => gaps?.has(partition) === false)) this.table.closeGap(partition);
    }
  }
}
