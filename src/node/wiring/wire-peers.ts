/** This node's greeting, and its connections to all others. Part of the composition root. */

import type { Config } from '../../config/config.ts';
import { softwareVersion } from '../../config/software-version.ts';
import { encodeAddress } from '../../core/cluster-map/member-address.ts';
import { hasTransferredAllData } from '../../core/cluster-map/removal.ts';
import { type NodeId, nodeId } from '../../core/identity.ts';
import { tokenText } from '../../core/layout/token.ts';
import { newestLinearizableFormat } from '../../core/membership/storage-format.ts';
import type { FrameStream, Network } from '../../env/network.ts';
import type { Hello } from '../../gen/kindred/peer/v1/peer.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import { FormatAgreement, formatEntry } from '../../membership/format-agreement.ts';
import { Peers, type PeersDependencies } from '../../membership/peers.ts';
import { compatibilityOf, newestFormatOf } from '../../peer-link/compatibility.ts';
import { GrpcNetwork } from '../../peer-link/grpc-network.ts';
import type { DataStore } from '../../storage/data-store.ts';
import { EngineError } from '../../storage/engine.ts';
import {
  closedEpochsFormat,
  dataTypesFormat,
  groupsFormat,
  newestFormat,
} from '../../storage/stores/identity-format.ts';
import type { Foundation } from '../foundation.ts';
import { followMissedMap, type LearnFrom } from '../missed-map.ts';
import { isLost } from '../stored-map.ts';
import type { ReplicaParts } from './wire-replica.ts';

export function wirePeers(
  foundation: Foundation,
  {
    store,
    clock,
    checked,
    closing,
    dataTypes,
    groups,
  }: Pick<ReplicaParts, 'store' | 'clock' | 'checked' | 'closing' | 'dataTypes' | 'groups'>,
  config: Config,
  options: {
    readonly startedAtMicros: number;
    readonly network?: Network | undefined;
    readonly newestFormat?: number | undefined;
    /** See `PeersDependencies`. */
    readonly onNewerMap: LearnFrom;
    readonly onJoining: (stream: FrameStream) => void;
  },
): Peers {
  const { env, log, layout, admission } = foundation;
  const { identity } = store;
  const digests = digestsOf(layout);
  const address = encodeAddress(layout.self);
  const reads = options.newestFormat ?? newestFormat;
  const hello = (): Hello => ({
    ...compatibilityOf({ holds: identity.format, reads }),
    clusterId: config.cluster.id,
    nodeId: layout.self.id,
    replicaId: identity.replicaId,
    // The map of the cluster may have been made from another configuration than this node's file.
    configuration: layout.map.origin,
    softwareVersion,
    generation: options.startedAtMicros,
    openedAtMark: identity.openedAtMark,
    formerReplicaId: identity.former?.replicaId ?? 0,
    formerMark: identity.former?.mark ?? 0,
    // Map 1 is left out, so that an earlier release sees the same greeting as its own.
    mapNumber: layout.version === 1 ? 0 : layout.version,
    address,
    layoutDigest: digests().withoutAddresses,
  });
  const peers: Peers = new Peers(
    {
      env,
      arrivedMs: () => foundation.background.arrivedMs,
      network:
        options.network ??
        new GrpcNetwork(
          { env, sockets: foundation.security?.peers },
          { frameBytesMax: config.peers.frameBytesMax },
        ),
      log,
      clock,
      hello,
      layout,
      storedMark: () => identity.storedMark,
      onNewerMap: options.onNewerMap,
      onJoining: options.onJoining,
      ...stopsOfStore(foundation, store, options.onNewerMap),
      onMismatch: (caller) => void followMissedMap(foundation, store, caller, options.onNewerMap),
      outdated: (peer) => {
        if (isLost(layout.map, peer))
          return `the data of ${peer.nodeId} are those of a node that the cluster has removed or given up: others have taken its place`;
        const reason = checked.log.greeted(nodeId(peer.nodeId), peer);
        if (reason === undefined) formats.greeted(peer);
        return reason;
      },
      knownMarks: checked.log.knownMarks(),
      ...judgesOf(store, layout),
      layoutDigest: () => digests().whole,
      lastStoreOf: (node) => checked.log.lastStoreOf(nodeId(node)),
      savedAddresses: savedAddressesOf(foundation, store),
      // Rounded, because each change is sent to every node.
      facts: () => ({
        load: String(powerOfTwo(admission.requests)),
        hints: String(powerOfTwo(store.hints.bytes)),
      }),
    },
    config,
  );
  const handshakeOf = (node: string): Hello | undefined =>
    peers.isUp(node as NodeId) ? peers.link(node as NodeId).peer : undefined;
  const canRead = (node: string, format: number): boolean => {
    const handshake = handshakeOf(node);
    return handshake !== undefined && newestFormatOf(handshake) >= format;
  };
  /** Formats that all nodes switch to once one of them needs the format and all members can read it. */
  const isTaken = (format: number, isWanted: boolean): boolean =>
    (isWanted || identity.format >= format) && layout.others.every(({ id }) => canRead(id, format));
  const formats = new FormatAgreement({
    identity,
    get reads() {
      if (options.newestFormat !== undefined) return options.newestFormat;
      if (isTaken(groupsFormat, groups.isWanted)) return groupsFormat;
      if (isTaken(dataTypesFormat, dataTypes.isWanted)) return dataTypesFormat;
      return isTaken(closedEpochsFormat, closing.isFormatWanted)
        ? closedEpochsFormat
        : newestLinearizableFormat;
    },
    others: () => layout.others.map(({ id }) => id),
    generation: options.startedAtMicros,
    handshakeOf,
    gossip: peers.gossip.state,
    onRaised: (format) => {
      log.info(
        { format },
        `the store takes storage format ${format}: there is no way back to releases that cannot read it`,
      );
      peers.recheck();
    },
    onFailed: (error) => log.error({ error }, 'the store could not note its storage format'),
  });
  const consider = (): void => {
    formats.consider();
    dataTypes.changed();
    groups.changed();
  };
  peers.gossip.onNews((news) => {
    for (const { node, entries } of news) {
      if (!entries.some(({ key }) => key === formatEntry)) continue;
      const format = formats.toldBy(node);
      if (format >= closedEpochsFormat) closing.wantFormat();
      if (format >= dataTypesFormat) dataTypes.taken();
      if (format >= groupsFormat) groups.taken();
    }
    consider();
  });
  closing.onFormatWanted(consider);
  // The format may have come with a cluster map.
  identity.onFormatStored(consider);
  for (const onDemand of [dataTypes, groups])
    onDemand.follow({ consider, obstacles: () => obstaclesTo(onDemand.format, layout, handshakeOf) });
  peers.onViewChange(consider);
  // A node without peers never hears of a change, so it decides now.
  consider();
  return peers;
}

/** The members that prevent a storage format now, each with its reason. */
function obstaclesTo(
  format: number,
  { others }: ClusterLayout,
  handshakeOf: (node: string) => Hello | undefined,
): readonly string[] {
  return others.flatMap(({ id }) => {
    const handshake = handshakeOf(id);
    if (handshake === undefined) return [`${id} is not up`];
    return newestFormatOf(handshake) >= format ? [] : [`${id} has an earlier release`];
  });
}

/** Which nodes have to accept this node's store before it serves anybody, and why. */
function judgesOf(
  { identity }: DataStore,
  layout: ClusterLayout,
): { readonly judges: ReadonlySet<NodeId>; readonly assessment: string } {
  if (identity.former === undefined && identity.layoutWitnesses.length > 0) {
    return {
      judges: new Set(identity.layoutWitnesses),
      assessment:
        'are up under the same configuration. It has no data and was started under another layout than before, and a node that has ' +
        'data refuses to. If they do not start, stop all nodes and undo the change of members, zones, weights or replication',
    };
  }
  return {
    judges: identity.former === undefined ? new Set() : layout.sharingNodes,
    assessment:
      'have seen that its data, which came under another replica id, are not older than deletions that were forgotten. If one of them ' +
      'will not come back, stop this node, and start it with an empty data directory',
  };
}

/** What happens when peers know more of this store than it knows itself. Then the store must not go on. */
function stopsOfStore(
  { log, layout }: Foundation,
  { identity }: DataStore,
  learnFrom: (node: NodeId) => Promise<void> | undefined,
): Pick<PeersDependencies, 'onSetBack' | 'onOutdated'> {
  const onFailed = (error: unknown): void =>
    log.error({ error }, 'the store could not note why it must not go on');
  const isOwnLost = (): boolean => {
    const { replicaId, former } = identity;
    return isLost(layout.map, { replicaId, formerReplicaId: former?.replicaId ?? 0 });
  };
  layout.onChange((map, before) => {
    const { id } = layout.self;
    const isMember = layout.isMember(id);
    // A node that has left in an orderly way exits without an error (`Node.removed`).
    if (isMember ? !isOwnLost() : hasTransferredAllData(id, map, before)) return;
    const message = isMember
      ? `${id} was declared lost, and its data must not come back: start it with an empty data directory`
      : `${id} was removed from ${map.clusterId} while it was unreachable. If it was declared lost, the cluster does not have the ` +
        'writes that only this node received. To add the node again, start it with an empty data directory and --join';
    identity.suspend(new EngineError('left-behind', message)).catch(onFailed);
  });
  const outdate = (reason: string): void => {
    const message = `${reason}. Start the node again: it sets its data directory aside, comes back empty and is rebuilt from its peers`;
    identity.outdate(new EngineError('outdated', message)).catch(onFailed);
  };
  return {
    onSetBack: (reason) => {
      const message = `${reason}. Start the node again: it takes a new replica id and goes on with what it has`;
      identity.retire(new EngineError('set-back', message)).catch(onFailed);
    },
    onOutdated: (reason, peer) => {
      // Two parts of the cluster have declared each other lost. Neither has a say in the other.
      if (isLost(layout.map, peer)) return;
      // A newer map may say that this store is lost. In that case the node must not come back empty by itself, because several
      // such nodes would be a quorum that answers "absent". So nothing is decided before the node serves by that map. Until then
      // the peer refuses it again and again.
      const isBehind = (): boolean => peer.mapNumber > layout.version;
      const check = (): void => {
        if (!isBehind() && !isOwnLost()) outdate(reason);
      };
      if (isBehind()) void learnFrom(nodeId(peer.nodeId))?.then(check);
      else check();
    },
  };
}

function savedAddressesOf(
  { log }: Foundation,
  { identity }: DataStore,
): NonNullable<PeersDependencies['savedAddresses']> {
  // The listeners of the store report its failure and stop the node.
  const onFailed = (error: unknown): void => log.debug({ error }, 'could not save the addresses of peers');
  return {
    text: identity.peerAddresses,
    save: (text) => void identity.savePeerAddresses(text).catch(onFailed),
  };
}

/** Returns a function that gives the digests of the configuration in handshakes. */
function digestsOf(
  layout: ClusterLayout,
): () => { readonly whole: string; readonly withoutAddresses: string } {
  // Computed once for each text, because a cluster exchanges many greetings.
  let digested = { text: '', whole: '', withoutAddresses: '' };
  const digestOf = (text: string): string => tokenText(layout.hash64(Buffer.from(text)));
  return () => {
    const text = layout.map.origin;
    if (text !== digested.text)
      digested = { text, whole: digestOf(text), withoutAddresses: digestOf(withoutAddresses(text)) };
    return digested;
  };
}

/** A canonical configuration without the fields that say where members are reached. */
function withoutAddresses(configuration: string): string {
  const fields = ['host', 'client_port', 'peer_port', 'http_port'];
  return JSON.stringify(JSON.parse(configuration), (key, value: unknown) =>
    fields.includes(key) ? undefined : value,
  );
}

/** The next power of two that is no less; 0 for 0. */
function powerOfTwo(count: number): number {
  return count < 1 ? 0 : 2 ** Math.ceil(Math.log2(count));
}
