/**
 * Records members' new addresses in the cluster map. Running nodes find each other without the map (membership/peer-locator.ts),
 * but nodes that join later get addresses only from the map.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { mapAt } from '../../core/cluster-map/member-address.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Hello } from '../../gen/kindred/peer/v1/peer.ts';
import { followedBy } from '../core/change-steps.ts';
import type { NextMap } from './next-map.ts';

export interface AddressRecorderDependencies extends Pick<NodeContext, 'env' | 'layout'> {
  readonly next: Pick<NextMap, 'decide'>;
  /** Returns the handshake of another member's current process, or `undefined` if the member is down. */
  readonly handshakeOf: (node: NodeId) => Hello | undefined;
}

/** The delay after a proposal that failed to reach a quorum. */
const retryMs = 3_000;

export class AddressRecorder {
  readonly #deps: AddressRecorderDependencies;
  #notBeforeMs = Number.NEGATIVE_INFINITY;

  constructor(dependencies: AddressRecorderDependencies) {
    this.#deps = dependencies;
  }

  /** Proposes a new map if a live member's address differs from the one in the map. Rejects if this node's disk fails. */
  async record(): Promise<void> {
    const { layout, next, handshakeOf, env } = this.#deps;
    const { map, self } = layout;
    // Map 1 is derived from the configuration file. Creating a second map would make the cluster ignore that file.
    if (map.number === 1 || !layout.isMember(self.id) || env.clock.monotonicMs() < this.#notBeforeMs) return;
    // Only the eligible member with the lowest ID proposes. Otherwise members that see different addresses could undo each other's
    // updates.
    if (layout.others.some(({ id }) => id < self.id && handshakeOf(id)?.address !== undefined)) return;
    const moved = mapAt(map, ({ id }) =>
      id === self.id || handshakeOf(id) !== undefined ? layout.member(id) : undefined,
    );
    if (moved === map) return;
    const outcome = await next.decide(followedBy(moved, {}));
    if (outcome.kind === 'undecided') this.#notBeforeMs = env.clock.monotonicMs() + retryMs;
  }
}
