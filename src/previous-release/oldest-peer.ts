/** Releases 0.7.0 and 0.8.0 read the same formats and speak the same protocol, so only their version numbers tell them apart. */

import { baseFormat } from '../core/format-numbers.ts';

/** The oldest release that can share a cluster with this one. */
export const oldestPeerRelease = '0.8.0';

interface Peer {
  readonly nodeId: string;
  readonly softwareVersion: string;
}

/** Returns true if a node of this release, as in `Hello.software_version`, is older than `oldestPeerRelease`. */
export function isTooOld(release: string): boolean {
  return /^0\.[0-7]\./.test(release);
}

/** Explains why a node that `isTooOld` is rejected. */
export function tooOldText(node: Peer): string {
  return (
    `${node.nodeId} runs release ${node.softwareVersion}, but this release works only with ${oldestPeerRelease} and later. ` +
    `Upgrade every member to ${oldestPeerRelease} first`
  );
}

/** Returns the reason that a node can't be added to a cluster in this storage format, if there is one. */
export function joinProblem(node: Peer, format: number): string | undefined {
  const { nodeId, softwareVersion } = node;
  if (isTooOld(softwareVersion)) return tooOldText(node);
  if (format <= baseFormat || !softwareVersion.startsWith('0.8.')) return undefined;
  return `${nodeId} runs release ${softwareVersion}, which can't read the cluster's storage format ${format}. Start it with the release of the members`;
}
