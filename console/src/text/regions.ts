/** Groups nodes by region, and describes copies and lags. */

import { durationMs } from '@bufbuild/protobuf/wkt';
import type { RegionStatus } from '../gen/kindred/v1/topology_pb.ts';
import { durationText } from './format.ts';

/** The lag at which the bundled alert fires. */
export const lagWarningMs = 60_000;

/** Returns the groups sorted by region. Without regions, there is one group, whose name is empty. */
export function byRegion<Item>(
  items: readonly Item[],
  regionOf: (item: Item) => string | undefined,
): (readonly [region: string, items: Item[]])[] {
  const regions = [...new Set(items.map((item) => regionOf(item) ?? ''))].sort();
  return regions.map((region) => [region, items.filter((item) => (regionOf(item) ?? '') === region)]);
}

/** Returns the copies as the `copies` setting accepts them, such as `eu=3, us=3`. */
export function copiesText(copies: Readonly<Record<string, number>>): string {
  return Object.keys(copies)
    .sort()
    .map((region) => `${region}=${copies[region]}`)
    .join(', ');
}

/** Returns the nodes' largest lag behind each other region, sorted by region. An unproven lag is infinite. */
export function lagsOf(
  statuses: readonly (RegionStatus | undefined)[],
): (readonly [from: string, ms: number])[] {
  const lags = statuses.flatMap(
    (status) => status?.lags.filter(({ fromRegion }) => fromRegion !== status.region) ?? [],
  );
  return byRegion(lags, ({ fromRegion }) => fromRegion).map(([from, each]) => [
    from,
    Math.max(...each.map(({ lag }) => (lag === undefined ? Infinity : durationMs(lag)))),
  ]);
}

/** A lag is an upper bound, so it is rounded up. */
export function lagText(ms: number = Infinity): string {
  return Number.isFinite(ms) ? `≤ ${durationText(Math.max(1, Math.ceil(ms / 1000)) * 1000)}` : 'unknown';
}
