/**
 * Types and functions for clusters with regions. Either every member of an arrangement has a region, or none
 * does. In an arrangement with regions, every bucket has `copies` and `ownerClass`, and its `replication` is
 * the sum of its copies.
 */

import type { Bucket } from './bucket.ts';
import type { LayoutMember } from './layout.ts';
import { machineCount } from './machines.ts';

/** The number of replicas in each region, sorted by region. A region without replicas has no entry. */
export type RegionCopies = Readonly<Record<string, number>>;

/** The bucket settings that determine which nodes replicate a key, and the order of those nodes. */
export type Replication = Pick<Bucket, 'replication' | 'copies' | 'leaderRegion'>;

/**
 * Builds a bucket's replication settings from its copies. Regions are sorted and empty ones are dropped, so
 * that equal settings serialize identically.
 */
export function replicationOf(copies: RegionCopies): Pick<Bucket, 'replication' | 'copies'> {
  const entries = Object.entries(copies)
    .filter(([, count]) => count > 0)
    .sort(([a], [b]) => (a < b ? -1 : 1));
  return {
    replication: entries.reduce((sum, [, count]) => sum + count, 0),
    copies: Object.fromEntries(entries),
  };
}

/** Formats the copies in the CLI's syntax, such as `eu=3,us=2`. */
export function regionCopiesText(copies: RegionCopies): string {
  return Object.entries(copies)
    .map(([region, count]) => `${region}=${count}`)
    .join();
}

/**
 * Serializes a bucket's replication settings as a string without spaces. Buckets with equal strings have the
 * same placement.
 */
export function replicationText({ replication, copies, leaderRegion }: Replication): string {
  if (copies === undefined) return String(replication);
  return regionCopiesText(copies) + (leaderRegion === undefined ? '' : `@${leaderRegion}`);
}

/** Returns the sorted regions of the members. The list is empty if the cluster has no regions. */
export function regionsOf(members: readonly Pick<LayoutMember, 'region'>[]): readonly string[] {
  return [...new Set(members.flatMap(({ region }) => region ?? []))].sort();
}

/** Returns the first region that has fewer machines than copies, or `undefined` if the members can hold all copies. */
export function undersizedRegion(
  copies: RegionCopies,
  members: readonly Pick<LayoutMember, 'id' | 'machine' | 'region'>[],
): { readonly region: string; readonly copies: number; readonly members: number } | undefined {
  return Object.entries(copies)
    .map(([region, count]) => ({
      region,
      copies: count,
      members: machineCount(members.filter((member) => member.region === region)),
    }))
    .find((each) => each.members < each.copies);
}

/**
 * Region names are used as property names in `copies`. A name must start with a letter, because JavaScript
 * reorders numeric properties. The name `constructor` is excluded because every object inherits that
 * property.
 */
export const regionNamePattern: RegExp = /^(?!constructor$)[a-z]([a-z0-9-]{0,61}[a-z0-9])?$/;
export const regionNameRule = '1 to 63 of a-z, 0-9 and -, starting with a letter';

/** The inverse of `regionCopiesText`. Returns `undefined` if the text is malformed or repeats a region. */
export function parseRegionCopies(text: string): RegionCopies | undefined {
  const parts = text.split(',').map((part) => /^\s*([^=\s]+)=(\d{1,4})\s*$/.exec(part));
  const copies = Object.fromEntries(parts.flatMap((part) => (part ? [[part[1], Number(part[2])]] : [])));
  return Object.keys(copies).length === parts.length ? copies : undefined;
}

/**
 * Returns the region of each partition's first replica, which leads the keys of a linearizable bucket. The
 * default is the region with the most copies. In a tie, the name that sorts first wins. Placement depends on
 * this rule, so it must never change.
 */
export function leaderRegionOf({ copies = {}, leaderRegion }: Replication): string | undefined {
  return leaderRegion ?? Object.entries(copies).sort(([, a], [, b]) => b - a)[0]?.[0];
}
