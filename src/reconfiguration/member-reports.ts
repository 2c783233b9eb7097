/** What members report about their part in a change, and how long each has been silent. */

import type { ChangeReports } from '../core/cluster-map/change-steps.ts';
import { type ClusterMap, membersOf } from '../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../core/identity.ts';
import type { ChangeProgress } from '../gen/kindred/peer/v1/peer.ts';
import type { MemberCalls } from './member-calls.ts';

export class MemberReports {
  readonly #calls: Pick<MemberCalls, 'readChange'>;
  readonly #monotonicMs: () => number;
  readonly #silentSinceMs = new Map<NodeId, number>();

  constructor(calls: Pick<MemberCalls, 'readChange'>, monotonicMs: () => number) {
    this.#calls = calls;
    this.#monotonicMs = monotonicMs;
  }

  /** Asks all members of a map, once. */
  async ask(map: ClusterMap): Promise<ReadonlyMap<NodeId, ChangeProgress>> {
    const reports = new Map<NodeId, ChangeProgress>();
    const askOne = async ({ id }: { readonly id: NodeId }): Promise<void> => {
      const askedMs = this.#monotonicMs();
      const response = await this.#calls.readChange(id);
      if (response.kind === 'answer') {
        reports.set(id, response.value);
        this.#silentSinceMs.delete(id);
      } else if (!this.#silentSinceMs.has(id)) this.#silentSinceMs.set(id, askedMs);
    };
    await Promise.all(membersOf(map).map(askOne));
    return reports;
  }

  readonly awayMs: ChangeReports['awayMs'] = (node) => {
    const sinceMs = this.#silentSinceMs.get(node);
    return sinceMs === undefined ? 0 : this.#monotonicMs() - sinceMs;
  };
}
