/** Strategies for resolving siblings without prompting the user. */

import { compareDots } from '../core/causality/clocks.ts';
import { replicaId } from '../core/identity.ts';
import type { Version } from '../gen/kindred/v1/types.ts';
import { dataOf } from '../toolkit/output/response-text.ts';

/**
 * Returns the value with the latest timestamp, as a read with `--on-conflict latest` does. The dot breaks ties, so that all clients
 * agree. Returns a deletion only if there is no value. `versions` must not be empty.
 */
export function latestOf(versions: readonly Version[]): Version {
  return greatestValue(versions, compareWritten);
}

/** Returns the largest value, breaking ties by timestamp and then by dot. Returns a deletion only if there is no value. */
export function largestOf(versions: readonly Version[]): Version {
  return greatestValue(
    versions,
    (a, b) => (dataOf(a)?.length ?? 0) - (dataOf(b)?.length ?? 0) || compareWritten(a, b),
  );
}

export function oldestFirst(versions: readonly Version[]): Version[] {
  return [...versions].sort(compareWritten);
}

function greatestValue(versions: readonly Version[], compare: (a: Version, b: Version) => number): Version {
  const values = versions.filter((version) => dataOf(version) !== undefined);
  const [first, ...others] = values.length > 0 ? values : versions;
  if (first === undefined) throw new Error('assertion failed: no versions to choose from');
  return others.reduce((best, version) => (compare(version, best) > 0 ? version : best), first);
}

/** Compares by timestamp, and then by dot. */
function compareWritten(a: Version, b: Version): number {
  const [left, right] = [a.writtenAt, b.writtenAt];
  return (
    (left?.seconds ?? 0) - (right?.seconds ?? 0) ||
    (left?.nanos ?? 0) - (right?.nanos ?? 0) ||
    compareByDot(a, b)
  );
}

function compareByDot(a: Version, b: Version): number {
  const [left, right] = [a.dot, b.dot];
  if (left === undefined || right === undefined)
    return Number(left !== undefined) - Number(right !== undefined);
  return compareDots(
    { ...left, replica: replicaId(left.replica) },
    { ...right, replica: replicaId(right.replica) },
  );
}
