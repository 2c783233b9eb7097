/**
 * The maps of a change, one after another, and when the next one is due:
 *
 *   settled -> copy -> both -> tidy -> settled
 *
 * While a member is away, `both` goes back to `copy`, because every request needs both sets of owners. An abort is a `tidy` towards the
 * present owners, also from `copy`: members have copied records that they will not own, and have to drop them before the cluster may
 * forget a deletion of them.
 *
 * These functions name no deciders: `chooseVoters` does, for each map.
 */

import { assert } from '../assert.ts';
import type { NodeId } from '../identity.ts';
import { type Arrangement, type ClusterMap, type LayoutChange, membersOf } from './cluster-map.ts';
import { settledAfter } from './settled-stores.ts';

/** A map before its deciders are chosen. */
export type MapDraft = Omit<ClusterMap, 'deciders'>;

/** What a member says of its part in a change. */
export interface MemberReport {
  /** The number of the map that it serves by. */
  readonly number: number;
  /** The replica id of its data store. */
  readonly store: number;
  readonly done: boolean;
  /** A sentence for people. Empty when it is done. */
  readonly waitsFor: string;
  /** Said when it has done its part under `tidy`, as in `SettledStore`. 0: not known. */
  readonly settledEpoch: number;
  /** The member holds nothing of buckets that were deleted by maps up to this number. */
  readonly droppedUpTo: number;
  /** Its store may take the place of a lost one: see `voting-stores.ts`. */
  readonly isLevel?: boolean | undefined;
}

/** How long a member may be unreachable under `both`. */
const awayMsMax = 10_000;

/** Begins a change, or replaces one that is in `copy`. What was copied stays. */
export function beginChange(
  map: ClusterMap,
  next: Arrangement,
  lost: { readonly nodes: readonly NodeId[]; readonly stores: readonly number[] },
): MapDraft {
  const { step, without = [] } = map.change ?? {};
  assert(
    step === undefined || step === 'copy',
    'a change begins in a settled cluster, or replaces one in copy',
  );
  const change = { step: 'copy', other: next, ...withoutThese([...without, ...lost.nodes]) } as const;
  return followedBy(map, { present: map.present, change, lost: lostWith(map, lost.stores) });
}

/** Takes back the change that is under way. Under `tidy` it is too late for that, and only `lost` is noted. */
export function abortChange(
  map: ClusterMap,
  lost: { readonly nodes: readonly NodeId[]; readonly stores: readonly number[] },
): MapDraft {
  const { present, change } = map;
  assert(change !== undefined, 'a change is under way');
  const unneeded = withoutThese([...(change.without ?? []), ...lost.nodes]);
  return followedBy(map, {
    present,
    change: { step: 'tidy', other: change.other, ...unneeded },
    lost: lostWith(map, lost.stores),
  });
}

export type NextStep =
  | { readonly kind: 'wait'; readonly for: readonly string[] }
  | { readonly kind: 'due'; readonly map: MapDraft };

export interface ChangeReports {
  /** By member. One that did not answer is missing. */
  readonly reports: ReadonlyMap<NodeId, MemberReport>;
  /** For how long a member has not answered, in milliseconds. */
  readonly awayMs: (node: NodeId) => number;
}

/** The map that follows in a change. All reports must have been requested under this same map. */
export function nextStepOf(map: ClusterMap, { reports, awayMs }: ChangeReports): NextStep {
  const { present, change } = map;
  assert(change !== undefined, 'a change is under way');
  const { step, other } = change;
  const needed = neededMembers(map, reports);
  const waits: string[] = [];
  // Under `copy`, only nodes that copy have something to do. The others have to be up, because `both` needs all.
  const busy = new Set(step === 'copy' ? other.members.map(({ id }) => id) : needed);
  for (const node of needed) {
    const report = reports.get(node);
    if (report === undefined) waits.push(`${node} cannot be reached`);
    else if (report.number < map.number) waits.push(`${node} is yet to take map ${map.number}`);
    else if (!report.done && busy.has(node)) waits.push(`${node}: ${report.waitsFor || 'has not finished'}`);
  }
  if (step === 'both' && needed.some((node) => !reports.has(node) && awayMs(node) >= awayMsMax)) {
    return { kind: 'due', map: followedBy(map, { present, change: { ...change, step: 'copy' } }) };
  }
  if (waits.length > 0) return { kind: 'wait', for: waits };
  switch (step) {
    case 'copy':
      return { kind: 'due', map: followedBy(map, { present, change: { ...change, step: 'both' } }) };
    case 'both': {
      const cleanUp: LayoutChange = { ...change, step: 'tidy', other: present };
      const replication = usualCopies(map, other);
      return { kind: 'due', map: followedBy(map, { present: other, change: cleanUp, replication }) };
    }
    case 'tidy': {
      const staying = new Set(present.members.map(({ id }) => id));
      const leaving = other.members.filter(({ id }) => !staying.has(id));
      // What these stores hold is out of date from now on.
      const lost = lostWith(
        map,
        leaving.flatMap(({ id }) => reports.get(id)?.store ?? []),
      );
      const said = needed.flatMap((node) => reports.get(node) ?? []);
      const settled = settledAfter(
        map.settled,
        said.map(({ store, settledEpoch }) => ({ store, newest: settledEpoch })),
        lost,
      );
      return { kind: 'due', map: followedBy(map, { present, change: undefined, lost, settled }) };
    }
  }
}

/** The members that a step waits for: all except those that were declared lost. */
export function neededMembers(
  map: Pick<ClusterMap, 'present' | 'change' | 'lost'>,
  reports: ReadonlyMap<NodeId, Pick<MemberReport, 'store'>>,
): readonly NodeId[] {
  const { without = [] } = map.change ?? {};
  return membersOf(map)
    .map(({ id }) => id)
    .filter((id) => !without.includes(id) && !map.lost.includes(reports.get(id)?.store ?? 0));
}

/** The next map, with these parts replaced and everything else unchanged. */
export function followedBy(
  { deciders: _, ...map }: ClusterMap,
  parts: Partial<
    Pick<
      ClusterMap,
      'present' | 'change' | 'lost' | 'settled' | 'replication' | 'deleted' | 'voters' | 'access'
    >
  >,
): MapDraft {
  return { ...map, ...parts, number: map.number + 1 };
}

/** N of buckets that do not say: it follows the bucket `default`. */
function usualCopies({ replication, present }: ClusterMap, next: Arrangement): number {
  const copiesIn = ({ buckets }: Arrangement): number | undefined =>
    buckets.find(({ name }) => name === 'default')?.replication;
  const copies = copiesIn(next);
  return copies === copiesIn(present) ? replication : (copies ?? replication);
}

/** The lost stores of a map, with more. */
export function lostWith({ lost }: ClusterMap, stores: readonly number[]): readonly number[] {
  return [...new Set([...lost, ...stores])].sort((a, b) => a - b);
}

/** The nodes without those that nobody waits for. Either list may name a node twice. */
export function withoutThese(nodes: readonly NodeId[]): Pick<LayoutChange, 'without'> {
  return nodes.length === 0 ? {} : { without: [...new Set(nodes)].sort() };
}
