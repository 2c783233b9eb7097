/**
 * Keeps an empty store from entering a cluster that still has a member older than `oldestPeerRelease`. Peers adopt the store's format
 * in the handshake, and then reject every member that can't read it. A store with data gets the same check from its migration.
 */

import { type ClusterMap, type MapMember, membersOf } from '../core/cluster-map/cluster-map.ts';
import { baseFormat } from '../core/format-numbers.ts';
import { machineOf } from '../core/layout/machines.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { isTooOld, oldestPeerRelease, tooOldText } from './oldest-peer.ts';

export type EntryCheck =
  | { readonly kind: 'enter' }
  | { readonly kind: 'wait' | 'reject'; readonly reason: string };

/** `identify` resolves with a member's handshake, or with `undefined` if the member doesn't respond. */
export async function checkEntry(
  map: ClusterMap,
  self: MapMember,
  identify: (member: MapMember) => Promise<Hello | undefined>,
): Promise<EntryCheck> {
  const others = membersOf(map).filter((member) => machineOf(member) !== machineOf(self));
  const hellos = (await Promise.all(others.map(identify))).filter(
    (hello): hello is Hello => hello?.clusterId === map.clusterId,
  );
  const old = hellos.find(({ softwareVersion }) => isTooOld(softwareVersion));
  if (old !== undefined)
    return { kind: 'reject', reason: `${tooOldText(old)}, and then start this node again` };
  if (hellos.some(({ storageFormat }) => storageFormat >= baseFormat)) return { kind: 'enter' };
  // A member that is joining may be empty too, and one that is leaving may be lost.
  const { present, change } = map;
  const staying = (id: string): boolean =>
    [present, change?.other ?? present].every(({ members }) => members.some((member) => member.id === id));
  const silent = others.filter(({ id }) => staying(id) && !hellos.some(({ nodeId }) => nodeId === id));
  if (silent.length === 0) return { kind: 'enter' };
  const names = [...new Set(silent.map(machineOf))].join(', ');
  return {
    kind: 'wait',
    reason:
      `the node has no data, and cannot confirm the release of ${names}. Start ${names} with release ${oldestPeerRelease}, ` +
      `or start this node with ${oldestPeerRelease} and upgrade it later`,
  };
}
