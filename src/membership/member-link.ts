/** Creates a link to another member. */

import type { Config } from '../config/config.ts';
import type { NodeId } from '../core/identity.ts';
import type { LinkLimits } from '../peer-link/link-limits.ts';
import type { PeerLinkDependencies, PeerLinkOptions } from '../peer-link/link-options.ts';
import { PeerLink } from '../peer-link/peer-link.ts';
import type { PeersDependencies } from './peers-dependencies.ts';

export function memberLink(
  deps: PeersDependencies & Required<Pick<PeerLinkDependencies, 'checkStore' | 'onBusy'>>,
  target: Pick<PeerLinkOptions, 'peer' | 'address' | 'channel'>,
  limits: LinkLimits & Pick<Config['peers'], 'reconnectMs' | 'reconnectMsMax'>,
): PeerLink {
  const { env, network, hello, clock, layout, log, checkStore, onBusy } = deps;
  const { peer } = target;
  const dependencies: Required<PeerLinkDependencies> = {
    network,
    env,
    hello,
    clock,
    checkStore,
    onBusy,
    mapVersion: () => layout.version,
    onNewerMap: () => deps.onNewerMap(peer as NodeId),
    onRejected: (reason) => log.error({ peer }, `handshake with ${peer} was rejected: ${reason}`),
    wanTrafficOf: (node) => deps.wanTrafficOf?.(node),
  };
  return new PeerLink(dependencies, {
    ...target,
    backoffMsMin: limits.reconnectMs,
    backoffMsMax: limits.reconnectMsMax,
    queueBytesMax: limits.queueBytesMax,
    callBytesMax: limits.messageBytesMax,
  });
}
