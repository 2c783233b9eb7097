/** Sets up this node's peer connections and storage format negotiation. */

import type { Config } from '../../config/config.ts';
import { newestFormat } from '../../core/format-numbers.ts';
import { nodeId } from '../../core/identity.ts';
import type { FrameStream } from '../../env/network.ts';
import { foundingFormatOf } from '../../membership/core/storage-format.ts';
import { approversOf } from '../../membership/core/store-validity.ts';
import { FormatAgreement } from '../../membership/format-agreement.ts';
import { roundedFact } from '../../membership/gossip/node-gossip.ts';
import { ownHello } from '../../membership/own-hello.ts';
import { Peers } from '../../membership/peers.ts';
import { guardStore } from '../../membership/store-guard.ts';
import { GrpcNetwork } from '../../peer-link/grpc-network.ts';
import { linkLimits } from '../../peer-link/link-limits.ts';
import { routedSockets } from '../../peer-link/peer-sockets.ts';
import { wanTrafficOf } from '../../peer-link/wan-traffic.ts';
import type { Foundation } from '../foundation.ts';
import { followMissedMap, type LearnFrom } from '../missed-map.ts';
import type { NodeOverrides } from '../node-overrides.ts';
import type { ReplicaParts } from './wire-replica.ts';

interface PeersOptions extends Pick<NodeOverrides, 'network' | 'wrapNetwork' | 'newestFormat'> {
  readonly startedAtMicros: number;
  readonly onNewerMap: LearnFrom;
  readonly onJoining: (stream: FrameStream) => void;
}

export function wirePeers(
  foundation: Foundation,
  replica: ReplicaParts,
  config: Config,
  options: PeersOptions,
): Peers {
  const { env, log, layout, admission, background, security } = foundation;
  const { store, clock, closing, dataTypes, groups, intents } = replica;
  const { identity } = store;
  const exchangeLog = replica.gc.exchanges;
  const { startedAtMicros: generation, onNewerMap, onJoining } = options;
  const reads = options.newestFormat ?? newestFormat;
  const { frameBytesMax } = linkLimits(config, layout.map);
  const sockets = routedSockets(config.peers.routes, security?.peers);
  const network =
    options.network ?? new GrpcNetwork({ env, sockets, slots: foundation.slots.peer }, { frameBytesMax });
  if (network instanceof GrpcNetwork)
    layout.onChange((map) => network.allowFrames(linkLimits(config, map).frameBytesMax));
  const peers: Peers = new Peers(
    {
      env,
      log,
      clock,
      layout,
      identity,
      onNewerMap,
      onJoining,
      network: options.wrapNetwork?.(network) ?? network,
      ...ownHello(layout, identity, { clusterId: config.cluster.id, generation, reads }),
      ...guardStore({
        log,
        layout,
        identity,
        exchangeLog,
        learnFrom: onNewerMap,
        onValidStore: (peer) => formats.checkHandshake(peer),
      }),
      ...approversOf(identity, layout),
      wanTrafficOf: wanTrafficOf(layout, foundation.metrics.wan),
      disk: store.load,
      arrivedMs: () => background.arrivedMs,
      storedMark: () => identity.storedMark,
      onMismatch: (caller) => void followMissedMap(foundation, store, caller, onNewerMap),
      knownMarks: exchangeLog.knownMarks(),
      lastStoreOf: (node) => exchangeLog.lastStoreOf(nodeId(node)),
      facts: () => ({ load: roundedFact(admission.requests), hints: roundedFact(store.hints.bytes) }),
    },
    config,
  );
  replica.clusterTime.follow(() => peers.liveness.view().map(({ clockOffsetMicros }) => clockOffsetMicros));
  replica.releases.follow(() =>
    layout.others.map(
      ({ id }) => peers.processOf(id)?.softwareVersion ?? peers.gossip.state.get(id, 'version'),
    ),
  );
  background.onMeasurement((nowMs) => peers.slow.sample(nowMs));
  const formats = new FormatAgreement(
    {
      log,
      layout,
      identity,
      peers,
      gossip: peers.gossip,
      closing,
      onDemand: [dataTypes, groups, intents],
      foundingFormat: (isLayoutAccepted) => foundingFormatOf(layout.map, isLayoutAccepted),
    },
    { generation, forcedFormat: options.newestFormat },
  );
  formats.start();
  return peers;
}
