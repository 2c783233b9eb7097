/**
 * Keeps a node from upgrading while a member may run a release before 0.8.0. A migrated store permanently raises the format of its
 * peers on 0.8.0, and they then reject the members that can't read that format, which can cost the quorum.
 *
 * Since 0.6.0, a store remembers the last release that it has heard of for each member. Earlier stores know none.
 */

import { decodeMap, type MapMember, membersOf } from '../../core/cluster-map/cluster-map.ts';
import { machineOf } from '../../core/layout/machines.ts';
import { crc32 } from '../../env/crc32.ts';
import { isTooOld, oldestPeerRelease } from '../../previous-release/oldest-peer.ts';
import { EngineError, type StorageEngine } from '../engine.ts';
import { corruptIdentity, type IdentityOptions, readClusterMap } from '../stores/identity-format.ts';
import { readEntry } from './raw-identity.ts';

export type Member = Pick<MapMember, 'id' | 'machine'>;

export interface PeerCheckOptions extends IdentityOptions {
  /** The members in the configuration. A stored cluster map takes precedence. If omitted, the node runs alone. */
  readonly members?: readonly Member[];
  /** See `storage.offline_upgrade`. */
  readonly offlineUpgrade?: boolean;
}

/** Returns the last known release of each member. Throws EngineError. */
export function peerReleasesOf(engine: StorageEngine): ReadonlyMap<string, string> {
  const stored = readEntry(engine, 'peer-releases');
  return new Map(stored && (JSON.parse(Buffer.from(stored).toString()) as [string, string][]));
}

/** Returns the members on other machines, except lost ones. A machine's shards are always upgraded together. Throws IdentityError. */
export function peersOf(engine: StorageEngine, options: PeerCheckOptions): readonly Member[] {
  const text = readClusterMap(engine, crc32);
  const map = text === undefined ? undefined : decodeMap(text);
  if (text !== undefined && map === undefined) throw corruptIdentity('cluster-map', options);
  const members = map === undefined ? (options.members ?? []) : membersOf(map);
  const machine = members.find(({ id }) => id === options.nodeId)?.machine ?? options.nodeId;
  return members.filter(
    (member) => machineOf(member) !== machine && map?.change?.without?.includes(member.id) !== true,
  );
}

/** Throws EngineError if a peer last ran a release that is too old, or if its release is unknown and `allowsUnknown` is false. */
export function checkPeers(engine: StorageEngine, options: PeerCheckOptions, allowsUnknown: boolean): void {
  const releases = peerReleasesOf(engine);
  if (allowsUnknown && ![...releases.values()].some(isTooOld)) return;
  const obstacles = peersOf(engine, options).flatMap((peer) => {
    const release = releases.get(peer.id);
    if (!release) return allowsUnknown ? [] : `${machineOf(peer)} (release unknown)`;
    return isTooOld(release) ? `${machineOf(peer)} (last seen on ${release})` : [];
  });
  if (obstacles.length === 0) return;
  throw new EngineError(
    'older-members',
    `this release can only share a cluster with ${oldestPeerRelease} or later, and these members may run an older one: ` +
      `${[...new Set(obstacles)].join(', ')}. The data in ${options.path} was not modified. To upgrade without downtime, first run ` +
      `${oldestPeerRelease} on every node, including this one, until "kindred status" shows all of them up. Otherwise, stop all ` +
      'nodes, and start each one with --set storage.offline_upgrade=true until it logs that it has migrated its data directory',
  );
}
