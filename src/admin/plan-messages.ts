/** Converts between membership plans and their messages in cluster.proto. */

import type { Arrangement } from '../core/cluster-map/cluster-map.ts';
import { invalid } from '../core/failure.ts';
import { nodeId } from '../core/identity.ts';
import { byMachine, machineOf } from '../core/layout/machines.ts';
import { replicationText } from '../core/layout/regions.ts';
import type { BucketCopies, PlanChangeRequest, ChangePlan as WirePlan } from '../gen/kindred/v1/cluster.ts';
import { ConsistencyLevel } from '../gen/kindred/v1/types.ts';
import { levelMessage } from '../key-value/request-options.ts';
import type { ChangePlan, ChangeSpec } from '../reconfiguration/admin/administration.ts';
import { majorityLevels } from '../reconfiguration/core/region-plan.ts';

/**
 * Converts a request to a `ChangeSpec`. Empty region fields are omitted, so that all releases compute the
 * same plan ID. Throws OperationError.
 */
export function changeSpecOf(request: PlanChangeRequest): ChangeSpec {
  const { add, remove, replace, weights, zones, lost, nameRegion, removeRegions, regionsLost, confirm } =
    request;
  const level = majorityLevels.find((each) => levelMessage(each) === request.level);
  if (level === undefined && request.level !== ConsistencyLevel.CONSISTENCY_LEVEL_UNSPECIFIED)
    throw invalid('level', 'must be QUORUM, LOCAL_QUORUM or EACH_QUORUM');
  const copies = Object.entries(request.copies).map(([name, { regions }]) => [name, regions] as const);
  return {
    add: add.map(nodeId),
    remove: remove.map(nodeId),
    replace: replace.map(({ oldId, newId }) => [nodeId(oldId), nodeId(newId)] as const),
    weights,
    zones,
    lost: lost.map(nodeId),
    ...(nameRegion !== '' && { nameRegion }),
    ...(copies.length > 0 && { copies: Object.fromEntries(copies) }),
    ...(level !== undefined && { level }),
    ...(removeRegions.length > 0 && { removeRegions }),
    ...(regionsLost && { regionsLost }),
    ...(confirm !== '' && { confirm }),
  };
}

export function planMessage({
  id,
  mapVersion,
  present,
  next,
  moves,
  notes,
  regionLosses,
}: ChangePlan): WirePlan {
  const machines = new Map([...present.members, ...next.members].map(({ id, machine }) => [id, machine]));
  const shardMoves = moves.members.map((move) => ({
    ...move,
    id: move.node,
    machine: machines.get(move.node),
  }));
  return {
    id,
    mapNumber: mapVersion,
    copiesMoved: moves.copies,
    copies: moves.of,
    members: byMachine(shardMoves).map((shards) => ({
      id: machineOf(shards[0]),
      copiesBefore: shards.reduce((sum, { before }) => sum + before, 0),
      copiesAfter: shards.reduce((sum, { after }) => sum + after, 0),
      copiesReceived: shards.reduce((sum, { gains }) => sum + gains, 0),
    })),
    notes: [...notes],
    regionLosses: [...regionLosses],
    buckets: bucketCopies(present, next),
  };
}

/**
 * Returns the buckets whose replicas differ between the arrangements. Assigning a name to the cluster's first
 * region doesn't count as a difference.
 */
export function bucketCopies(before: Arrangement, after: Arrangement): BucketCopies[] {
  const later = new Map(after.buckets.map((bucket) => [bucket.name, bucket]));
  return before.buckets.flatMap((was) => {
    const is = later.get(was.name) ?? was;
    const counts = { name: was.name, copiesBefore: was.replication, copiesAfter: is.replication };
    if (was.copies === undefined) return was.replication === is.replication ? [] : (counts as BucketCopies);
    if (replicationText(was) === replicationText(is)) return [];
    return { ...counts, regionsBefore: { regions: was.copies }, regionsAfter: { regions: { ...is.copies } } };
  });
}
