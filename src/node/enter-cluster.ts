/** Makes sure that a store belongs to a cluster before the node is built on it. */

import {
  type ClusterMap,
  encodeMap,
  type MapMember,
  memberIdsOf,
  membersOf,
} from '../core/cluster-map/cluster-map.ts';
import { isSameAddress } from '../core/cluster-map/member-address.ts';
import { areForeign } from '../core/cluster-uid.ts';
import { baseFormat, firstFormat, newestFormat } from '../core/format-numbers.ts';
import { isOneMachine } from '../core/layout/machines.ts';
import { sleep } from '../env/async.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { identifyMember } from '../peer-link/identify.ts';
import { checkEntry } from '../previous-release/entry-check.ts';
import type { Offer } from '../reconfiguration/core/founding-rules.ts';
import { ClusterSearch } from '../reconfiguration/founding/cluster-search.ts';
import { IdentityError } from '../storage/stores/identity-format.ts';
import type { IdentityStore } from '../storage/stores/identity-store.ts';
import { type Foundation, peerNetworkOf } from './foundation.ts';
import type { ClusterWait, NodeOverrides } from './node-overrides.ts';
import { unlistedNode } from './stored-map.ts';

const entryPauseMs = 1_000;

/** Rejects with EngineError, IdentityError, NetworkError or the reason of the wait's signal. */
export async function enterCluster(
  foundation: Foundation,
  identity: IdentityStore,
  overrides: NodeOverrides,
  wait: ClusterWait,
): Promise<void> {
  const { config, layout, log } = foundation;
  const { joined, joinedRecord } = overrides;
  const { path } = config.storage;
  if (hasCluster(identity, !isOneMachine(layout.members) || (joined?.number ?? 1) > 1)) {
    if (
      joined === undefined ||
      joinedRecord === undefined ||
      !areForeign(identity.foundingRecord, joinedRecord)
    )
      return;
    throw new IdentityError(
      'other-cluster',
      `the data in ${path} belongs to another cluster that is also named ${joined.clusterId}. To join this one, start the node with an ` +
        'empty data directory. The data was not modified',
    );
  }
  // If this node is rejected, its directory must stay usable by the release that the cluster runs.
  await Promise.all([identity.noteWrittenFormat(firstFormat), identity.saveFormat(firstFormat)]);
  const { onWaiting } = wait;
  const find = (): Promise<Offer> => {
    const network = peerNetworkOf(foundation, overrides);
    const search = new ClusterSearch({ ...foundation, identity, network, onWaiting });
    wait.init = () => search.init();
    return search.run(wait.signal);
  };
  const { node, map, record } =
    joined === undefined ? await find() : { node: 'a seed', map: joined, record: joinedRecord };
  if (!memberIdsOf(map).includes(config.node)) throw unlistedNode(map, config.node, node);
  const format = Math.max(baseFormat, record?.format ?? 0);
  if (format > newestFormat) {
    throw new IdentityError(
      'newer-format',
      `${map.clusterId} was founded with storage format ${format}, and this version of Kindred reads up to ${newestFormat}. ` +
        'Start the node with the release of the other members',
    );
  }
  if (format < (overrides.newestFormat ?? newestFormat)) await waitForEntry(foundation, overrides, map, wait);
  await identity.enterCluster(record, map.number === 1 ? undefined : encodeMap(map), format);
  log.info(
    { uid: record?.clusterUid },
    `this node has ${identity.isFounder ? 'founded' : 'entered'} the cluster ${map.clusterId}`,
  );
}

/** Waits until no member can be too old for this node. Rejects with IdentityError if one is, or with the reason of the wait's signal. */
async function waitForEntry(
  foundation: Foundation,
  overrides: NodeOverrides,
  map: ClusterMap,
  { signal, onWaiting }: ClusterWait,
): Promise<void> {
  const { env, layout, log } = foundation;
  const dialing = { network: peerNetworkOf(foundation, overrides), timers: env.timers };
  // A map keeps the address that a member had when it was added, so the configuration may know a newer one.
  const identify = async (member: MapMember): Promise<Hello | undefined> => {
    const configured = membersOf(layout.map).find(({ id }) => id === member.id);
    if (configured !== undefined && !isSameAddress(configured, member)) {
      const hello = await identifyMember(dialing, configured);
      if (hello?.clusterId === map.clusterId) return hello;
    }
    return await identifyMember(dialing, member);
  };
  for (let logged = ''; ; await sleep(env.timers, entryPauseMs, signal)) {
    signal.throwIfAborted();
    const check = await checkEntry(map, layout.self, identify);
    if (check.kind === 'enter') return;
    if (check.kind === 'reject') throw new IdentityError('older-member', check.reason);
    onWaiting(check.reason);
    if (check.reason !== logged) log.warn(check.reason);
    logged = check.reason;
  }
}

/** A machine that has run alone without storing anything may still be configured as a member of a larger cluster. */
function hasCluster({ wasEmpty, foundingRecord, openedAtMark }: IdentityStore, hasPeers: boolean): boolean {
  if (!wasEmpty) return true;
  return foundingRecord === undefined ? openedAtMark > 0 : !(foundingRecord.isLone && hasPeers);
}
