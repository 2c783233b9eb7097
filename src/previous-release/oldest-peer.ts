/** Releases 0.7.0 and 0.8.0 read the same formats and speak the same protocol, so only their version numbers tell them apart. */

/** The oldest release that can share a cluster with this one. */
export const oldestPeerRelease = '0.8.0';

/** Returns true if a node of this release, as in `Hello.software_version`, is older than `oldestPeerRelease`. */
export function isTooOld(release: string): boolean {
  return /^0\.[0-7]\./.test(release);
}

/** Explains why a node that `isTooOld` is rejected. */
export function tooOldText(node: { readonly nodeId: string; readonly softwareVersion: string }): string {
  return (
    `${node.nodeId} runs release ${node.softwareVersion}, but this release works only with ${oldestPeerRelease} and later. ` +
    `Upgrade every member to ${oldestPeerRelease} first`
  );
}
