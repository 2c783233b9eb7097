import type { MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';
import type { Key } from '../../gen/kindred/v1/types_pb.ts';
import { keyLink, type LinkedKey } from '../../shell/links.ts';

export interface HotKey extends LinkedKey {
  readonly link: string;
  read: number;
  written: number;
}

const shownMax = 10;

function linkedKey({ bucket, key, group, groupKey = key }: Key): LinkedKey {
  return group !== undefined && group.length > 0 ? { bucket, group, key: groupKey } : { bucket, key };
}

/** Adds up the rates that the members report for each key, and returns the busiest keys first. */
export function hotKeysOf(members: readonly MemberHealth[]): HotKey[] {
  const keys = new Map<string, HotKey>();
  for (const kind of ['read', 'written'] as const) {
    for (const { key, operationsPerSecond } of members.flatMap(({ hotSpots }) => hotSpots?.[kind] ?? [])) {
      if (key === undefined) continue;
      const link = keyLink('key', linkedKey(key));
      const hot = keys.get(link) ?? { ...linkedKey(key), link, read: 0, written: 0 };
      hot[kind] += operationsPerSecond;
      keys.set(link, hot);
    }
  }
  return [...keys.values()].sort((a, b) => b.read + b.written - a.read - a.written).slice(0, shownMax);
}
