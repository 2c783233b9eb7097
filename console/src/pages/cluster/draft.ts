/** The membership change that the user is editing, and the request that plans it. */

import { type ClusterMember, MemberState } from '../../gen/kindred/v1/cluster_pb.ts';

export interface NodeEdit {
  /** `add`, `remove`, or `replace:` and the ID of a waiting node. It is empty if the node stays as it is. */
  readonly action?: string;
  readonly weight?: string;
  readonly zone?: string;
  readonly isLost?: boolean;
}

export type Draft = ReadonlyMap<string, NodeEdit>;

export interface PlanRequest {
  readonly add: string[];
  readonly remove: string[];
  readonly replace: { oldId: string; newId: string }[];
  readonly weights: Record<string, number>;
  readonly zones: Record<string, string>;
  readonly lost: string[];
}

export const replacePrefix = 'replace:';

export function isDeparting({ state }: ClusterMember, { action = '' }: NodeEdit = {}): boolean {
  return state === MemberState.LEAVING || action === 'remove' || action.startsWith(replacePrefix);
}

/** Returns whether the node's weight and zone can be edited. A replacement inherits the weight of the node that it replaces. */
export function isAdjustable(member: ClusterMember, edit: NodeEdit = {}): boolean {
  return member.state === MemberState.WAITING ? edit.action === 'add' : !isDeparting(member, edit);
}

/** Returns the ID of the member that the waiting node replaces. */
export function replacedBy(draft: Draft, waitingId: string): string | undefined {
  return [...draft].find(([, { action }]) => action === replacePrefix + waitingId)?.[0];
}

/** Ignores the edits that the form doesn't show, such as the weight of a node that is being removed. */
export function requestOf(
  draft: Draft,
  members: readonly ClusterMember[],
  down: readonly string[],
): PlanRequest {
  const request: PlanRequest = { add: [], remove: [], replace: [], weights: {}, zones: {}, lost: [] };
  for (const member of members) {
    const { id } = member;
    if (replacedBy(draft, id) !== undefined) continue;
    const edit = draft.get(id) ?? {};
    const { action = '', weight = member.weight, zone = member.zone } = edit;
    if (action === 'add' || action === 'remove') request[action].push(id);
    else if (action !== '') request.replace.push({ oldId: id, newId: action.slice(replacePrefix.length) });
    if (edit.isLost === true && isDeparting(member, edit) && down.includes(id)) request.lost.push(id);
    if (!isAdjustable(member, edit)) continue;
    if (Number(weight) !== member.weight) request.weights[id] = Number(weight);
    if (zone !== member.zone) request.zones[id] = zone;
  }
  return request;
}

export function isEmpty(request: PlanRequest): boolean {
  return Object.values(request).every((part) => Object.keys(part).length === 0);
}
