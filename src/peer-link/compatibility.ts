/**
 * Decides which releases can communicate. A node supports a range of peer protocol versions, and can read every storage format up
 * to some maximum. Protocol versions and storage formats are numbered separately. The protocol version covers frames, and two nodes
 * use the newest version that both support. The storage format covers records, which are sent exactly as they are stored.
 */

import { areForeign, areForeignPeers } from '../core/cluster-uid.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { isTooOld, tooOldText } from '../previous-release/oldest-peer.ts';

/** The supported protocol versions. Raise `oldest` only when no supported release still needs that version. */
export const peerProtocol = { oldest: 3, newest: 4 } as const;

/** Returns the handshake fields that describe this release and its store. */
export function compatibilityOf(formats: {
  readonly holds: number;
  readonly reads: number;
}): Pick<Hello, 'protocolVersion' | 'newestProtocolVersion' | 'storageFormat' | 'newestStorageFormat'> {
  return {
    protocolVersion: peerProtocol.oldest,
    newestProtocolVersion: peerProtocol.newest,
    storageFormat: formats.holds,
    newestStorageFormat: formats.reads,
  };
}

/** Returns the protocol version that two nodes use, or `undefined` if they have none in common. */
export function commonProtocol(one: Hello, other: Hello): number | undefined {
  const newest = Math.min(newestProtocolOf(one), newestProtocolOf(other));
  return newest >= Math.max(one.protocolVersion, other.protocolVersion) ? newest : undefined;
}

/** Returns the reason that the releases or the clusters of two nodes are incompatible, or `undefined` if they are compatible. */
export function incompatibility(one: Hello, other: Hello): string | undefined {
  const old = [one, other].find(({ softwareVersion }) => isTooOld(softwareVersion));
  if (old !== undefined) return tooOldText(old);
  if (commonProtocol(one, other) === undefined)
    return `peer protocol versions differ: ${protocolsOf(one)}, ${protocolsOf(other)}`;
  return unreadable(one, other) ?? unreadable(other, one) ?? foreignness(one, other);
}

function foreignness(one: Hello, other: Hello): string | undefined {
  if (one.clusterId === other.clusterId && areForeignPeers(one, other)) {
    const nodes = [one, other].map(
      ({ nodeId, clusterUid }) => `${JSON.stringify(nodeId)} (UID ${clusterUid ?? 'unknown'})`,
    );
    return (
      `${nodes.sort().join(' and ')} belong to different clusters with the same name, so one of them was founded again on empty disks. ` +
      "Decide which cluster's data to keep, stop all nodes of the other, and start them with empty data directories"
    );
  }
  return undefined;
}

/**
 * Returns an error message if `reader` can't read the format of `holder`'s store. A node would treat a record in an unknown format
 * as corrupt, and ask the other replicas to replace it.
 */
function unreadable(reader: Hello, holder: Hello): string | undefined {
  const reads = reader.newestStorageFormat;
  const holds = holder.storageFormat;
  if (holds <= reads) return undefined;
  return (
    `${nameOf(reader)} reads storage formats up to ${reads}, but the cluster has started writing format ${holds}: ` +
    `start ${JSON.stringify(reader.nodeId)} with the release of ${nameOf(holder)}, or a newer one` +
    (areForeign(reader, holder) ? ', and with an empty data directory' : '')
  );
}

/** A node that supports only one version may omit the newest. */
function newestProtocolOf({ protocolVersion, newestProtocolVersion }: Hello): number {
  return newestProtocolVersion || protocolVersion;
}

function protocolsOf(release: Hello): string {
  const { protocolVersion } = release;
  const newest = newestProtocolOf(release);
  const versions = newest === protocolVersion ? `${newest}` : `${protocolVersion} to ${newest}`;
  return `${versions} on ${nameOf(release)}`;
}

function nameOf({ nodeId, softwareVersion }: Hello): string {
  return `${JSON.stringify(nodeId)} (${softwareVersion})`;
}
