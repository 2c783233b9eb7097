/**
 * Decides what a salvage does with an entry that an unreadable part may have replaced or deleted. The peers may have collected the
 * tombstone, and would then take the old value for a new one. So such a record is kept only if no other machine has a replica of it.
 */

import { decodeMap, targetOf } from '../../core/cluster-map/cluster-map.ts';
import type { LayoutMember } from '../../core/layout/layout.ts';
import { isOneMachine } from '../../core/layout/machines.ts';
import { replicationOf } from '../../core/layout/regions.ts';
import { parseOwnership } from '../../core/layout/written-layout.ts';
import type { StorageEngine } from '../engine.ts';
import { readEntry } from '../migration/raw-identity.ts';

export interface StaleRule {
  /** Without a bucket, this decides about a hint or a journal entry. */
  keeps(bucket: string | undefined): boolean;
  /** True if the rule assumes that no other store is left. The copy must then be rejected by any that has collected a tombstone. */
  readonly isAlone: boolean;
}

type Replication = readonly (readonly [bucket: string, replicas: number])[];

export const keepAll: StaleRule = { keeps: () => true, isAlone: true };

/** A store that has lost both its cluster map and its layout counts as having peers. */
export function staleRuleOf(identity: Pick<StorageEngine, 'get'>): StaleRule {
  const [mapText, layoutText] = (['cluster-map', 'layout'] as const).map((name) =>
    Buffer.from(readEntry(identity, name) ?? []).toString(),
  );
  const map = decodeMap(mapText as string);
  if (map !== undefined) {
    const both = [map.present, targetOf(map)];
    return ruleFor(
      both.flatMap(({ members }) => members),
      both.flatMap(({ buckets }) => buckets.map(({ name, replication }) => [name, replication] as const)),
    );
  }
  const { members = [], copies = [] } = parseOwnership(layoutText as string, 0) ?? {};
  return ruleFor(
    members,
    [...copies].map(([name, each]) => [
      name,
      typeof each === 'number' ? each : replicationOf(each).replication,
    ]),
  );
}

function ruleFor(members: readonly Pick<LayoutMember, 'id' | 'machine'>[], buckets: Replication): StaleRule {
  if (isOneMachine(members)) return { ...keepAll, isAlone: new Set(members.map(({ id }) => id)).size === 1 };
  const single = new Set<string | undefined>(buckets.map(([name]) => name));
  for (const [name, replicas] of buckets) if (replicas > 1) single.delete(name);
  return { keeps: (bucket) => single.has(bucket), isAlone: false };
}
