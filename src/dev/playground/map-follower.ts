/** Keeps the Playground's nodes in line with the cluster map, which the Cluster page and the CLI can change too. */

import { type ClusterMember, ClusterServiceDefinition, MemberState } from '../../gen/kindred/v1/cluster.ts';
import { isUnderWay } from '../../toolkit/output/watch-change.ts';
import type { SessionContext } from '../session-context.ts';
import type { NodeClients } from './node-clients.ts';

interface FollowerParts extends Pick<SessionContext, 'cluster' | 'timeline'> {
  readonly clients: NodeClients;
  /** Whether this session is making a change, which then reports the nodes that leave. */
  isOwnChange(): boolean;
}

export class MapFollower {
  readonly #parts: FollowerParts;
  #members: readonly ClusterMember[] = [];
  /** The session's nodes at the last poll. One that has been removed since is still among `#members`. */
  #supervised: ReadonlySet<string> = new Set();
  #mapVersion = 0;
  #isChanging = false;

  constructor(parts: FollowerParts) {
    this.#parts = parts;
  }

  get isChanging(): boolean {
    return this.#isChanging || this.#parts.isOwnChange();
  }

  /** The members that were started by hand. */
  get external(): ClusterMember[] {
    return this.#members.filter(
      ({ id, state }) => state !== MemberState.MEMBER_STATE_WAITING && !this.#isSupervised(id),
    );
  }

  #isSupervised(id: string): boolean {
    return this.#supervised.has(id) || this.#parts.cluster.ids.includes(id);
  }

  /** Returns true for a new node that hasn't finished starting. Its peers' suspicions mean nothing yet. */
  isArriving(id: string): boolean {
    const state = this.#members.find((member) => member.id === id)?.state;
    const isNew = this.#members.length > 0 && state !== MemberState.MEMBER_STATE_MEMBER;
    return isNew && this.#parts.cluster.state(id) === 'starting';
  }

  /** Throws CallFailure. */
  async poll(node: string): Promise<void> {
    const { cluster, clients, timeline, isOwnChange } = this.#parts;
    const { status } = await clients.at(node, 'read', ({ call }) =>
      call(ClusterServiceDefinition, 'getClusterStatus', {}),
    );
    // A node that is cut off may have an older map.
    if (status === undefined || status.mapNumber < this.#mapVersion) return;
    this.#mapVersion = status.mapNumber;
    this.#members = status.members;
    this.#supervised = new Set(cluster.ids);
    this.#isChanging = isUnderWay(status);
    if (isOwnChange()) return;
    for (const id of cluster.ids) {
      // A node that has been removed exits.
      if (cluster.state(id) !== 'stopped' || status.members.some((member) => member.id === id)) continue;
      cluster.remove(id);
      timeline.add('membership', `${id} has left the cluster`, { node: id });
    }
  }
}
