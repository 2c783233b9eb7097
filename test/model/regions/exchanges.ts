/** Anti-entropy, and the three things that rest on it: the lag, the sync of an empty store and tombstone collection. */

import {
  isPartitionSynced,
  provenSince,
  type RegionReplicas,
  unproven,
} from '../../../src/repair/core/region-proofs.ts';
import { type HeldRecord, nothingHeld } from '../growing/held-record.ts';
import { writesOf } from './check.ts';
import { mergeRepair } from './hints.ts';
import { idsOf, type Node } from './state.ts';
import type { World } from './world.ts';

/** The peer merges the node's record at once, and the node merges the peer's when the response arrives. */
export function exchange(world: World, node: Node, peer: Node): void {
  const { map, store } = node;
  if (node === peer || store.isCorrupt || !world.reaches(node, peer) || !world.serves(peer, map)) return;
  const startedAt = world.now;
  const peerStore = peer.store;
  // A former replica only sends, and a future replica only receives.
  const isLeaving = map.phase === 'cleanup' && !map.present.includes(node);
  if (peerStore.isCorrupt) return;
  if (isLeaving || map.present.includes(node))
    mergeRepair(world, node, peer, listed(world, node), 'anti-entropy');
  const record = listed(world, peer);
  const { isSyncing, collectedMark, bornMark } = peerStore;
  world.send(peer, node, () => {
    if (node.map !== map || peer.store !== peerStore) return;
    if (!isLeaving && !mergeRepair(world, peer, node, record, 'anti-entropy')) return;
    store.synced.set(peer, startedAt);
    if (!map.present.includes(node)) {
      if (!isLeaving) store.collectedMark = Math.max(store.collectedMark, collectedMark, bornMark);
      return;
    }
    const since = world.bug === 'lag-from-comparison-end' ? world.now : startedAt;
    const isProof = !isSyncing || world.bug === 'empty-peer-proves';
    store.proofs.set(peer.id, Math.max(store.proofs.get(peer.id) ?? unproven, isProof ? since : unproven));
    if (store.isSyncing && isPartitionSynced(replicasByRegion(world, node), node.id, store.proofs)) {
      store.isSyncing = false;
      world.trace?.(`${node.id} has synced its empty store`);
    }
    reportLag(world, node);
  });
}

/** Replicas don't send each other a tombstone that is ready for collection. */
function listed({ check }: World, { map, store: { record } }: Node): HeldRecord {
  const isSettled = map.phase === 'stable' && record.live === 0 && (record.seen & ~check.collected) === 0;
  return isSettled ? nothingHeld : record;
}

function replicasByRegion({ regionOf }: World, { map }: Node): RegionReplicas {
  return Map.groupBy(idsOf(map.present), (id) => regionOf(id));
}

function reportLag(world: World, node: Node): void {
  const proofs = new Map(node.store.proofs).set(node.id, node.store.isSyncing ? unproven : world.now);
  const since = new Map<string, number>();
  for (const [region, replicas] of replicasByRegion(world, node)) {
    const latest = Math.max(...replicas.map((id) => proofs.get(id) ?? unproven));
    since.set(region, world.bug === 'lag-from-one-replica' ? latest : provenSince(replicas, proofs));
  }
  if (Math.min(...since.values()) > unproven) world.counts.lagBounds++;
  world.check.lag(node, since);
}

/** Removes the node's tombstone if the node has synced with every other replica since the tombstone arrived. */
export function collect(world: World, node: Node): void {
  const { store, map } = node;
  const { seen, live } = store.record;
  if (map !== world.newestMap || map.phase !== 'stable' || seen === 0 || live !== 0) return;
  const isLocalOnly = world.bug === 'collect-by-local-set';
  const peers = map.present.filter((peer) => peer !== node && (!isLocalOnly || peer.region === node.region));
  if (peers.some((peer) => (store.synced.get(peer) ?? 0) <= store.arrivedAt)) return;
  const hints = world.nodes.flatMap((each) => each.store.hints);
  if (hints.some(({ kind, record }) => kind === 'only-copy' && (record.seen & seen) !== 0)) return;
  // The grace period outlasts every message and request, but not the hints.
  world.messages = [];
  world.stalled = [];
  world.erase(node);
  store.collectedMark = world.now;
  world.check.collected |= seen;
  world.counts.collections++;
  world.trace?.(`${node.id} collects the tombstone of ${writesOf(seen)}`);
}
