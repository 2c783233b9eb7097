/**
 * A node that reaches no replica of a key can accept a write into its own hints (hints/hinted-write.ts). Such a write is *stranded*
 * until the hints are delivered. In a last-write-wins bucket, a later delete supersedes it by timestamp alone. Once that tombstone is
 * gone, a replica can't tell the write from one that was never deleted, so it would either bring a value back or lose a write.
 * The tombstone therefore stays on disk until every node that could hold such a write has reported that it has none.
 */

import type { NodeContext } from '../../context/node-context.ts';
import type { NodeId } from '../../core/identity.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { type BackgroundService, TaskGroup } from '../../env/background-service.ts';
import type { Peers } from '../../membership/peers.ts';
import { request } from '../../peer-link/peer-request.ts';
import { logFailure } from '../../storage/log-failure.ts';

export interface StrandedWritesDependencies extends Pick<NodeContext, 'env' | 'log' | 'layout' | 'store'> {
  readonly peers: () => Pick<Peers, 'isUp' | 'background'>;
}

/** Several reports arrive during a tombstone's grace period, so waiting for them delays nothing while the members are up. */
const reportsPerGrace = 8;
/** The reports are kept in memory, so a node asks for them soon after it starts. */
const pollMsMax = 5_000;
const timeoutMs = 5_000;

export class StrandedWrites implements BackgroundService {
  readonly #deps: StrandedWritesDependencies;
  readonly #tasks: TaskGroup;
  readonly #intervalMs: number;
  /** For each member, the last running time at which it had no stranded writes. */
  readonly #noneAtMs = new Map<NodeId, number>();

  constructor(dependencies: StrandedWritesDependencies, graceMs: number) {
    this.#deps = dependencies;
    this.#intervalMs = graceMs / reportsPerGrace;
    this.#tasks = new TaskGroup(
      dependencies.env.timers,
      logFailure(dependencies.log, 'tombstone collection'),
    );
  }

  start(): void {
    this.#tasks.every(Math.min(pollMsMax, this.#intervalMs / 2), () => this.#poll());
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** Whether a member may still hold a write that the key's tombstone supersedes. `arrivedAtMs` is in running time. */
  mayPrecede(recordKey: Uint8Array, arrivedAtMs: number): boolean {
    const { layout } = this.#deps;
    if (layout.buckets.get(bucketNameOf(recordKey))?.conflictPolicy !== 'last-write-wins') return false;
    // A node stores no hint for a key that has no replica in its region.
    const regions = new Set(layout.replicasOf(recordKey)?.map(layout.regionOf));
    return layout.members.some(
      ({ id }) => regions.has(layout.regionOf(id)) && (this.#noneAtMs.get(id) ?? 0) <= arrivedAtMs,
    );
  }

  async #poll(): Promise<void> {
    const { layout, store } = this.#deps;
    if (![...layout.buckets.values()].some(({ conflictPolicy }) => conflictPolicy === 'last-write-wins'))
      return;
    const peers = this.#deps.peers();
    const nowMs = store.identity.running.now();
    if (!store.hints.hasMadeHere) this.#noneAtMs.set(layout.self.id, nowMs);
    const root = { replication: layout.defaultClass, level: 0, parents: [], changing: false };
    const options = { timeoutMs, mapVersion: layout.version };
    const isDue = (id: NodeId): boolean =>
      nowMs - (this.#noneAtMs.get(id) ?? Number.NEGATIVE_INFINITY) >= this.#intervalMs;
    const due = layout.others.filter(({ id }) => isDue(id) && peers.isUp(id));
    await Promise.all(
      due.map(async ({ id }) => {
        const outcome = await request(peers.background(id), 'readTree', root, options);
        if (outcome.kind === 'reply' && outcome.value.hasStrandedWrites !== true)
          this.#noneAtMs.set(id, nowMs);
      }),
    );
  }
}
