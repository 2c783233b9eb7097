/** Creates a link to another member. */

import type { Config } from '../config/config.ts';
import type { NodeId } from '../core/identity.ts';
import type { LinkLimits } from '../peer-link/link-limits.ts';
import { linkDefaults, type PeerLinkDependencies, type PeerLinkOptions } from '../peer-link/link-options.ts';
import { PeerLink } from '../peer-link/peer-link.ts';
import type { PeerLiveness } from './liveness/liveness.ts';
import type { PeersDependencies } from './peers-dependencies.ts';

/** The time that a link's largest backlog of transfers needs at about 1 Mbit/s. */
const transferMsMax = 300_000;

export function memberLink(
  deps: PeersDependencies & Required<Pick<PeerLinkDependencies, 'checkStore' | 'onBusy'>>,
  target: Pick<PeerLinkOptions, 'peer' | 'address' | 'channel'>,
  { peers, tombstones }: Pick<Config, 'peers' | 'tombstones'>,
  limits: LinkLimits,
): PeerLink {
  const { env, network, hello, clock, clusterTime, layout, log, checkStore, onBusy } = deps;
  const { peer } = target;
  const dependencies: Required<PeerLinkDependencies> = {
    network,
    env,
    hello,
    clock,
    clusterTime,
    checkStore,
    onBusy,
    mapVersion: () => layout.version,
    onNewerMap: () => deps.onNewerMap(peer as NodeId),
    onRejected: (reason) => log.error({ peer }, `handshake with ${peer} was rejected: ${reason}`),
    wanTrafficOf: (node) => deps.wanTrafficOf?.(node),
  };
  return new PeerLink(dependencies, {
    ...target,
    backoffMsMin: peers.reconnectMs,
    backoffMsMax: peers.reconnectMsMax,
    queueBytesMax: limits.queueBytesMax,
    // A record must arrive long before a tombstone that supersedes it can be collected.
    transferMsMax: target.channel === 'background' ? Math.min(transferMsMax, tombstones.graceMs / 8) : 0,
    callBytesMax: limits.messageBytesMax,
  });
}

/** Returns true if the link has gone silent, although the peer has responded to heartbeats all the while. */
export function isBlackHole(link: PeerLink, seen: PeerLiveness | undefined): boolean {
  if (!link.hasGoneSilent || seen?.state !== 'up') return false;
  const { silentMsMax } = linkDefaults;
  return seen.sinceMs >= silentMsMax && (seen.lastHeartbeatAgoMs ?? 0) < silentMsMax;
}

/** Returns why a link is down, in the cases that the failure detector's view of the peer doesn't explain. */
export function linkProblemOf(link: PeerLink, seen: PeerLiveness | undefined): string | undefined {
  return isBlackHole(link, seen)
    ? 'the network may be dropping large packets, so check its MTU'
    : link.problem?.dns;
}
