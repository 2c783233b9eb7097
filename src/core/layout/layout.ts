/**
 * A layout lists a cluster's members, partition count and replication factor. It is immutable, and placement is a pure function of
 * it.
 */

import type { NodeId } from '../identity.ts';
import { machineCount } from './machines.ts';
import { isPartitionCount, partitionCountMax } from './token.ts';

export interface LayoutMember {
  readonly id: NodeId;
  /**
   * The name that determines the node's ring positions. Defaults to the machine's ID. A replacement node inherits the ring name, so it gets
   * the same partitions.
   */
  readonly ringName?: string;
  /** Set if the member is a shard (`machines.ts`). All shards of a machine have its ring name, region, zone and weight. */
  readonly machine?: string | undefined;
  /** The region, which never changes. Absent if the cluster has no regions. See `regions.ts`. */
  readonly region?: string | undefined;
  /** The failure domain, such as a host, rack or data center room. Replicas are spread across zones. */
  readonly zone: string;
  /** The node's relative share of the data, from 0.1 to 10. Normally 1. */
  readonly weight: number;
}

export interface Layout {
  /** Starts at 1 and increases with each change. */
  readonly version: number;
  /** The order doesn't affect placement. */
  readonly members: readonly LayoutMember[];
  /** N, the default replication factor. */
  readonly replication: number;
  /** Q, the number of equal ranges in the ring. It is a power of two, fixed when the cluster is created. */
  readonly partitions: number;
}

export interface LayoutProblem {
  /** The path of the invalid field, such as `members[2].weight` or `replication`. */
  readonly field: string;
  /** A sentence that names the conflicting fields and their values. */
  readonly text: string;
}

export const memberCountMax = 1_024;
export const weightMin = 0.1;
export const weightMax = 10;
export const zoneLengthMax = 64;

const nodeIdPattern = /^[a-z0-9-]{1,63}$/;

/** Validates a layout. A layout with problems must not be passed to `Placement`. */
export function layoutProblems(layout: Layout): readonly LayoutProblem[] {
  const problems: LayoutProblem[] = [];
  const report = (field: string, text: string): void => void problems.push({ field, text });

  if (!Number.isSafeInteger(layout.version) || layout.version < 1) {
    report('version', `version is ${layout.version}, but must be a positive integer.`);
  }
  if (!isPartitionCount(layout.partitions)) {
    report(
      'partitions',
      `partitions is ${layout.partitions}, but must be a power of two from 1 to ${partitionCountMax}.`,
    );
  }
  const count = layout.members.length;
  if (count < 1 || count > memberCountMax) {
    report('members', `members has ${count} entries, but must have 1 to ${memberCountMax}.`);
  }
  if (!Number.isInteger(layout.replication) || layout.replication < 1) {
    report('replication', `replication is ${layout.replication}, but must be a positive integer.`);
  } else if (layout.replication > count) {
    report(
      'replication',
      `replication is ${layout.replication}, but members has only ${count} ` +
        `${count === 1 ? 'entry' : 'entries'}: each replica needs its own node.`,
    );
  } else if (layout.replication > machineCount(layout.members)) {
    report('replication', `replication is ${layout.replication}, but each replica needs its own machine.`);
  }

  const firstWithId = new Map<string, number>();
  // Stop at the limit, so that an oversized list can't make validation expensive.
  for (const [index, member] of layout.members.slice(0, memberCountMax).entries()) {
    const at = `members[${index}]`;
    if (!nodeIdPattern.test(member.id)) {
      report(`${at}.id`, `${at}.id is "${member.id}", but must be 1 to 63 of a-z, 0-9 and hyphen.`);
    }
    const earlier = firstWithId.get(member.id);
    if (earlier === undefined) firstWithId.set(member.id, index);
    else report(`${at}.id`, `${at}.id is "${member.id}", which is also members[${earlier}].id.`);
    if (member.zone.length < 1 || member.zone.length > zoneLengthMax) {
      report(
        `${at}.zone`,
        `${at}.zone has ${member.zone.length} characters, but must have 1 to ${zoneLengthMax}.`,
      );
    }
    // The negation also rejects NaN.
    if (!(member.weight >= weightMin && member.weight <= weightMax)) {
      report(
        `${at}.weight`,
        `${at}.weight is ${member.weight}, but must be from ${weightMin} to ${weightMax}.`,
      );
    }
  }
  return problems;
}

export function ringNameOf({
  id,
  machine,
  ringName,
}: Pick<LayoutMember, 'id' | 'machine' | 'ringName'>): string {
  return ringName ?? machine ?? id;
}

/** Compares by code unit instead of locale, so that the order is the same on every machine. */
export function byRingName(a: LayoutMember, b: LayoutMember): number {
  const [one, other] = [ringNameOf(a), ringNameOf(b)];
  return one < other ? -1 : one > other ? 1 : 0;
}
