/**
 * Guards against configuration changes that would strand data. Changing members, zones, weights or replication factors changes a
 * key's replicas without moving its data. The new replicas would then lack acknowledged writes, and the old ones would resurrect
 * deleted keys. A node therefore serves its data only if the new layout leaves every partition of every bucket on the same
 * replicas. A bucket also can't become linearizable or stop being so, because linearizable records have their own format.
 */

import { assert } from '../assert.ts';
import type { NodeId } from '../identity.ts';
import type { Bucket } from './bucket.ts';
import type { Layout, LayoutMember } from './layout.ts';
import { machineCount } from './machines.ts';
import { Placement } from './placement.ts';
import { type RegionCopies, regionCopiesText, replicationOf, undersizedRegion } from './regions.ts';
import type { Hash64 } from './token.ts';

/**
 * The number of replicas. This is a replication factor in a cluster without regions, and a count per region
 * otherwise.
 */
type Copies = number | RegionCopies;

/** The inputs that determine where records are stored, and how they are read. */
export interface Ownership {
  readonly members: readonly LayoutMember[];
  readonly partitions: number;
  /** The copies of each bucket. Includes removed buckets, because their data is still on disk. */
  readonly copies: ReadonlyMap<string, Copies>;
  /** The conflict policy of each bucket. A stored layout may have none. */
  readonly policies: ReadonlyMap<string, string>;
}

export type LayoutDecision =
  /** `remember` is the serialized layout, which the node persists and checks at its next startup. */
  | { readonly kind: 'serve'; readonly remember: string }
  | {
      readonly kind: 'reject';
      /** The differences, described with configuration file paths, such as `members.n4.zone was b and is a`. */
      readonly changes: readonly string[];
      /** The number of partitions whose replicas would change. It is 0 if only conflict policies differ. */
      readonly partitions: number;
      /** The serialized new layout. If no node has any data, the change is harmless and the node persists this layout. */
      readonly remember: string;
      /** The members that are in both the old and the new layout, and so may have data. */
      readonly remaining: readonly NodeId[];
    }
  /** The stored text is corrupt. */
  | { readonly kind: 'corrupt' };

export function ownershipOf(layout: Layout, buckets: Iterable<Bucket>): Ownership {
  const copies = new Map<string, Copies>();
  const policies = new Map<string, string>();
  for (const bucket of buckets) {
    copies.set(bucket.name, bucket.copies ?? bucket.replication);
    policies.set(bucket.name, bucket.conflictPolicy);
  }
  return { members: layout.members, partitions: layout.partitions, copies, policies };
}

/**
 * Decides whether data written under the layout `written` may be served. `written` is undefined if the store has never
 * recorded one.
 */
export function decideLayout(written: string | undefined, now: Ownership, hash: Hash64): LayoutDecision {
  if (written === undefined) return { kind: 'serve', remember: textOf(now) };
  const before = parseOwnership(written, now.partitions);
  if (before === undefined) return { kind: 'corrupt' };
  const after: Ownership = {
    ...now,
    copies: new Map([...before.copies, ...now.copies]),
    policies: new Map([...before.policies, ...now.policies]),
  };
  const remember = textOf(after);
  if (remember === written) return { kind: 'serve', remember };
  const partitions = partitionsMoved(before, after, hash);
  const changes = [...(partitions > 0 ? changesBetween(before, after) : []), ...policyChanges(before, after)];
  if (changes.length === 0) return { kind: 'serve', remember };
  const ids = new Set(after.members.map(({ id }) => id));
  const remaining = before.members.map(({ id }) => id).filter((id) => ids.has(id));
  return { kind: 'reject', changes, partitions, remember, remaining };
}

/** Counts the partitions whose replicas change in at least one bucket of `before`. */
function partitionsMoved(before: Ownership, after: Ownership, hash: Hash64): number {
  const moved = new Set<number>();
  const compared = new Set<string>();
  for (const [bucket, copiesBefore] of before.copies) {
    const copiesAfter = after.copies.get(bucket) ?? copiesBefore;
    const pair = `${copiesText(copiesBefore)} ${copiesText(copiesAfter)}`;
    if (compared.has(pair)) continue;
    compared.add(pair);
    const isSame = copiesText(copiesBefore) === copiesText(copiesAfter);
    if (!isSame || !canHold(before, copiesBefore) || !canHold(after, copiesAfter)) return before.partitions;
    const ownersBefore = ownersOf(before, copiesBefore, hash);
    const ownersAfter = ownersOf(after, copiesAfter, hash);
    for (let partition = 0; partition < before.partitions; partition++) {
      if (ownersBefore[partition] !== ownersAfter[partition]) moved.add(partition);
    }
  }
  return moved.size;
}

function canHold({ members }: Ownership, copies: Copies): boolean {
  return typeof copies === 'number'
    ? copies <= machineCount(members)
    : undersizedRegion(copies, members) === undefined;
}

function copiesText(copies: Copies): string {
  return typeof copies === 'number' ? String(copies) : regionCopiesText(copies);
}

/** Returns each partition's replicas as a string of sorted node IDs. */
function ownersOf({ members, partitions }: Ownership, copies: Copies, hash: Hash64): readonly string[] {
  const wanted = typeof copies === 'number' ? { replication: copies } : replicationOf(copies);
  const placement = new Placement({ version: 1, members, ...wanted, partitions }, wanted, hash);
  return Array.from({ length: partitions }, (_, partition) =>
    [...placement.replicas(partition as Parameters<Placement['replicas']>[0])].sort().join(' '),
  );
}

function changesBetween(before: Ownership, after: Ownership): readonly string[] {
  const changes: string[] = [];
  const membersAfter = new Map(after.members.map((member) => [member.id, member]));
  const idsBefore = new Set(before.members.map(({ id }) => id));
  const hasNewMember = after.members.some(({ id }) => !idsBefore.has(id));
  for (const { id, machine, region, zone, weight } of before.members) {
    const now = membersAfter.get(id);
    if (now === undefined) {
      const hint = hasNewMember ? ` (its replacement must also have the ID ${id})` : '';
      changes.push(`member ${id} was removed${hint}`);
    } else {
      const hint =
        region === undefined ? ' (name the region with "kindred cluster plan --name-region" instead)' : '';
      if (now.region !== region)
        changes.push(
          `members.${id}.region was ${region ?? 'not set'} and is ${now.region ?? 'not set'}${hint}`,
        );
      if (now.machine !== machine) changes.push(`${id} ${machine === undefined ? 'was not' : 'was'} a shard`);
      if (now.zone !== zone) changes.push(`members.${id}.zone was ${zone} and is ${now.zone}`);
      if (now.weight !== weight) changes.push(`members.${id}.weight was ${weight} and is ${now.weight}`);
    }
    membersAfter.delete(id);
  }
  for (const id of membersAfter.keys()) changes.push(`member ${id} was added`);
  for (const [bucket, copies] of before.copies) {
    const [was, now] = [copiesText(copies), copiesText(after.copies.get(bucket) ?? copies)];
    const setting = typeof copies === 'number' ? 'replication (or cluster.replication)' : 'copies';
    if (now !== was) changes.push(`buckets.${bucket}.${setting} was ${was} and is ${now}`);
  }
  assert(changes.length > 0, 'replicas change only if a placement input changes');
  return changes;
}

function policyChanges(before: Ownership, after: Ownership): readonly string[] {
  return [...before.policies].flatMap(([bucket, was]) => {
    const now = after.policies.get(bucket);
    return (now === 'linearizable') === (was === 'linearizable')
      ? []
      : `buckets.${bucket}.conflict_policy was ${was} and is ${now}`;
  });
}

/** Serializes canonically, so that equal layouts have equal text. The field names are stored and must not change. */
function textOf({ members, copies, policies }: Ownership): string {
  const sorted = (byBucket: ReadonlyMap<string, unknown>): object =>
    Object.fromEntries([...byBucket].sort(([a], [b]) => (a < b ? -1 : 1)));
  return JSON.stringify({
    members: [...members]
      .sort((a, b) => (a.id < b.id ? -1 : 1))
      .map(({ id, zone, weight, region, machine }) => ({ id, zone, weight, region, machine })),
    copies: sorted(copies),
    policies: sorted(policies),
  });
}

/** Parses a stored layout. The text omits the partition count, which is stored separately and never changes. */
export function parseOwnership(text: string, partitions: number): Ownership | undefined {
  try {
    const { members, copies, policies } = JSON.parse(text) as {
      readonly members: readonly LayoutMember[];
      readonly copies: Readonly<Record<string, Copies>>;
      readonly policies?: Readonly<Record<string, string>>;
    };
    if (!Array.isArray(members) || members.length === 0) return undefined;
    return {
      members,
      partitions,
      copies: new Map(Object.entries(copies)),
      policies: new Map(Object.entries(policies ?? {})),
    };
  } catch {
    return undefined;
  }
}
