/**
 * Holds plans until they are applied. A plan's ID depends only on its content and the map that it was made for. Members gossip
 * their latest plans, so an operator can create a plan on one member and apply it on another.
 */

import type { ClusterLayout } from '../../config/cluster-layout.ts';
import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import type { GossipState } from '../../membership/core/gossip-state.ts';
import type { ChangeRequest } from '../core/change-plan.ts';

/** Members gossip a plan as JSON, so the property names must not change. */
export interface KnownPlan {
  readonly id: string;
  readonly mapNumber: number;
  readonly request: ChangeRequest;
}

/** The gossip key for a member's latest plan. */
const planEntry = 'plan';
const plansMax = 32;
/** The size limit of a gossip entry, in UTF-8 bytes. A larger plan is known only to the member that created it. */
const publishedBytesMax = 4_000;

export class PlannedChanges {
  readonly #layout: Pick<ClusterLayout, 'members' | 'hash64'>;
  readonly #gossip: GossipState;
  readonly #own = new Map<string, KnownPlan>();

  constructor(layout: Pick<ClusterLayout, 'members' | 'hash64'>, gossip: GossipState) {
    this.#layout = layout;
    this.#gossip = gossip;
  }

  add(map: Pick<ClusterMap, 'number' | 'clusterId'>, request: ChangeRequest): KnownPlan {
    const plan = { id: this.#idOf(map, request), mapNumber: map.number, request };
    this.#keep(plan);
    const text = JSON.stringify(plan);
    if (new TextEncoder().encode(text).length <= publishedBytesMax) this.#gossip.set(planEntry, text);
    return plan;
  }

  /** Keeps a plan that another member sent as JSON. Ignores any other text. */
  adopt(text: string, { clusterId }: Pick<ClusterMap, 'clusterId'>): void {
    const plan = parse(text);
    if (plan !== undefined && this.#idOf({ number: plan.mapNumber, clusterId }, plan.request) === plan.id)
      this.#keep(plan);
  }

  find(id: string, { clusterId }: Pick<ClusterMap, 'clusterId'>): KnownPlan | undefined {
    const own = this.#own.get(id);
    if (own !== undefined) return own;
    for (const text of this.#layout.members.flatMap(
      (member) => this.#gossip.get(member.id, planEntry) ?? [],
    )) {
      const plan = parse(text);
      if (plan?.id !== id) continue;
      // Verify the ID against the content instead of trusting the peer.
      if (this.#idOf({ number: plan.mapNumber, clusterId }, plan.request) === id) return plan;
    }
    return undefined;
  }

  #keep(plan: KnownPlan): void {
    this.#own.delete(plan.id);
    this.#own.set(plan.id, plan);
    const [oldest] = this.#own.keys();
    if (this.#own.size > plansMax && oldest !== undefined) this.#own.delete(oldest);
  }

  #idOf({ number, clusterId }: Pick<ClusterMap, 'number' | 'clusterId'>, request: ChangeRequest): string {
    const { high } = this.#layout.hash64(
      new TextEncoder().encode(JSON.stringify([clusterId, number, request])),
    );
    return (high >>> 8).toString(16).padStart(6, '0');
  }
}

function parse(text: string): KnownPlan | undefined {
  try {
    const plan = JSON.parse(text) as KnownPlan;
    return typeof plan?.id === 'string' && typeof plan.request === 'object' ? plan : undefined;
  } catch {
    return undefined;
  }
}
