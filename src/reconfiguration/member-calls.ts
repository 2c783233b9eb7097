/** Requests between members about the cluster map and about the progress of a change. */

import { type ClusterMap, membersOf } from '../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../core/identity.ts';
import type { Clock } from '../env/env.ts';
import type { ChangeProgress } from '../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../membership/peers.ts';
import type { CallOf } from '../peer-link/peer-calls.ts';
import { type RequestOutcome, request, typedOutcome } from '../peer-link/peer-request.ts';
import type { PeerCallHandler, PeerCallHandlers } from '../peer-link/served-calls.ts';
import type { ChangeReports } from './core/change-steps.ts';

type MapCall = 'tellMap' | 'voteOnMap' | 'readChange';

export type MapCallHandlers = Required<Pick<PeerCallHandlers, MapCall>>;

/** Sends a request to a member, which may be this node. Rejects only if this node's own disk fails. */
export type AskMember = <Name extends MapCall>(
  node: NodeId,
  name: Name,
  value: CallOf<Name>,
) => Promise<RequestOutcome<Name>>;

/** The timeout for a request to a member. It's long enough for a voter with a slow disk to persist its vote. */
export const memberTimeoutMs = 3_000;

/** Requests to `self` go directly to `handlers` instead of over the network. */
export function memberRequests(
  { clock, peers }: { readonly clock: Clock; readonly peers: Peers },
  self: NodeId,
  handlers: MapCallHandlers,
): AskMember {
  return async (node, name, value) => {
    if (node !== self) return await request(peers.link(node), name, value, { timeoutMs: memberTimeoutMs });
    const handler = handlers[name] as PeerCallHandler<typeof value>;
    const caller = { node, deadlineMs: clock.monotonicMs() + memberTimeoutMs, mapVersion: 0 };
    return typedOutcome(name, { kind: 'reply', reply: await handler(value, caller) });
  };
}

/** Collects the members' progress in a change, and tracks how long each of them has been silent. */
export class MemberReports {
  readonly #ask: AskMember;
  readonly #clock: Clock;
  readonly #silentSinceMs = new Map<NodeId, number>();

  constructor(ask: AskMember, clock: Clock) {
    this.#ask = ask;
    this.#clock = clock;
  }

  async ask(map: ClusterMap): Promise<ReadonlyMap<NodeId, ChangeProgress>> {
    const reports = new Map<NodeId, ChangeProgress>();
    const askOne = async ({ id }: { readonly id: NodeId }): Promise<void> => {
      const askedMs = this.#clock.monotonicMs();
      const outcome = await this.#ask(id, 'readChange', {});
      if (outcome.kind === 'reply') {
        reports.set(id, outcome.value);
        this.#silentSinceMs.delete(id);
      } else if (!this.#silentSinceMs.has(id)) this.#silentSinceMs.set(id, askedMs);
    };
    await Promise.all(membersOf(map).map(askOne));
    return reports;
  }

  readonly awayMs: ChangeReports['awayMs'] = (node) => {
    const sinceMs = this.#silentSinceMs.get(node);
    return sinceMs === undefined ? 0 : this.#clock.monotonicMs() - sinceMs;
  };
}
