/**
 * Applies the rules in `membership/core/store-validity.ts`. Stops this node's store if it is invalid, and rejects peers whose
 * stores are invalid.
 */

import type { NodeContext } from '../context/node-context.ts';
import { type NodeId, nodeId } from '../core/identity.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { EngineError } from '../storage/engine.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import { exclusionBy, isLost, mustDiscard, type StoreIds } from './core/store-validity.ts';
import type { HeartbeatsDependencies } from './liveness/heartbeats.ts';

export interface StoreGuardDependencies extends Pick<NodeContext, 'log' | 'layout'> {
  readonly identity: Pick<IdentityStore, 'replicaId' | 'former' | 'suspend' | 'outdate' | 'retire'>;
  /** Records a peer's store. Returns a rejection reason if the store missed deletions whose tombstones were garbage-collected. */
  readonly exchangeLog: { checkHandshake(node: NodeId, store: Hello): string | undefined };
  /** Fetches a peer's newer cluster map. */
  readonly learnFrom: (node: NodeId) => Promise<void> | undefined;
  /** Called for every peer whose store is neither lost nor outdated. */
  readonly onValidStore: (peer: Hello) => void;
}

/** Starts validating this node's store against each new cluster map. Returns the handlers that validate stores in handshakes. */
export function guardStore(
  deps: StoreGuardDependencies,
): Pick<HeartbeatsDependencies, 'outdated' | 'onSetBack' | 'onOutdated'> {
  const { log, layout, identity, exchangeLog, learnFrom, onValidStore } = deps;
  const onFailed = (error: unknown): void => log.error({ error }, 'failed to record why the store must stop');
  const ownStore = (): StoreIds => ({
    replicaId: identity.replicaId,
    formerReplicaId: identity.former?.replicaId ?? 0,
  });
  layout.onChange((map, before) => {
    const { id } = layout.self;
    const exclusion = exclusionBy(map, before, { id, isMember: layout.isMember(id), store: ownStore() });
    if (exclusion === undefined) return;
    const message =
      exclusion === 'lost'
        ? `${id} was declared lost, so its data must not be reused: start it with an empty data directory`
        : `${id} was removed from ${map.clusterId} while it was unreachable. If it was declared lost, the cluster does not have the ` +
          'writes that only this node received. To add the node again, start it with an empty data directory and --join';
    identity.suspend(new EngineError('left-behind', message)).catch(onFailed);
  });
  return {
    outdated: (peer) => {
      if (isLost(layout.map, peer))
        return `the data of ${peer.nodeId} belongs to a node that the cluster has removed or declared lost: other nodes have taken its place`;
      const reason = exchangeLog.checkHandshake(nodeId(peer.nodeId), peer);
      if (reason === undefined) onValidStore(peer);
      return reason;
    },
    onSetBack: (reason) => {
      const message = `${reason}. Restart the node: it will take a new replica ID and keep its current data`;
      identity.retire(new EngineError('set-back', message)).catch(onFailed);
    },
    onOutdated: (reason, peer) => {
      // If two parts of a cluster have declared each other lost, neither part may force the other to discard its data.
      if (isLost(layout.map, peer)) return;
      const decide = (): void => {
        if (!mustDiscard(layout.map, ownStore(), peer.mapNumber)) return;
        const message = `${reason}. Restart the node: it will quarantine its data directory, start empty and rebuild from its peers`;
        identity.outdate(new EngineError('outdated', message)).catch(onFailed);
      };
      // Fetch the peer's newer map before deciding. If the fetch fails, it is retried the next time the peer rejects this node.
      if (peer.mapNumber > layout.version) void learnFrom(nodeId(peer.nodeId))?.then(decide);
      else decide();
    },
  };
}
