/** Strategies for resolving siblings without prompting the user. */

import { compareDots } from '../core/causality/clocks.ts';
import { replicaId } from '../core/identity.ts';
import type { Version } from '../gen/kindred/v1/types.ts';
import { dataOf } from './output/response-text.ts';

export type Pick = 'latest' | 'largest' | 'union';

/**
 * Returns the value with the latest timestamp, as a read with `--on-conflict latest` does. The dot breaks ties, so that all clients
 * agree. Returns a deletion only if there is no value. `versions` must not be empty.
 */
export function latestOf(versions: readonly Version[]): Version {
  return greatest(valuesElseAll(versions), (a, b) => compareWritten(a, b) || compareByDot(a, b));
}

/** Returns the largest value, breaking ties by timestamp and then by dot. Returns a deletion only if there is no value. */
export function largestOf(versions: readonly Version[]): Version {
  return greatest(
    valuesElseAll(versions),
    (a, b) =>
      (dataOf(a)?.length ?? 0) - (dataOf(b)?.length ?? 0) || compareWritten(a, b) || compareByDot(a, b),
  );
}

/** Returns the distinct lines in order of first appearance. The result ends with a newline if any of `texts` does. */
export function unionOfLines(texts: readonly string[]): string {
  const lines = new Set<string>();
  for (const text of texts) {
    for (const line of text.replace(/\n$/, '').split('\n')) if (text !== '') lines.add(line);
  }
  const end = texts.some((text) => text.endsWith('\n')) ? '\n' : '';
  return `${[...lines].join('\n')}${lines.size === 0 ? '' : end}`;
}

export function oldestFirst(versions: readonly Version[]): Version[] {
  return [...versions].sort((a, b) => compareWritten(a, b) || compareByDot(a, b));
}

/** Builds the document to edit, with the versions between conflict markers as in a source code merge. */
export function conflictDocument(texts: readonly string[], names: readonly string[]): string {
  const parts = texts.map(
    (text, index) => `${MARKER_START} [${index + 1}] ${names[index] ?? ''}\n${withEnd(text)}`,
  );
  return `${parts.join('')}${MARKER_END}\n`;
}

/**
 * Returns true if the edited text still has a complete or partial conflict marker. A line from one of the `originals` doesn't
 * count, unless it looks exactly like a generated marker.
 */
export function hasConflictMarkers(text: string, originals: readonly string[]): boolean {
  const known = new Set(originals.flatMap(linesOf));
  return linesOf(text).some((line) => {
    if (!line.startsWith(MARKER_START) && !line.startsWith(MARKER_END)) return false;
    return line === MARKER_END || line.startsWith(`${MARKER_START} [`) || !known.has(line);
  });
}

function linesOf(text: string): string[] {
  return text.split('\n').map((line) => line.trimEnd());
}

function valuesElseAll(versions: readonly Version[]): readonly Version[] {
  const values = versions.filter((version) => dataOf(version) !== undefined);
  return values.length > 0 ? values : versions;
}

const MARKER_START = '<<<<<<<';
const MARKER_END = '>>>>>>>';

function withEnd(text: string): string {
  return text === '' || text.endsWith('\n') ? text : `${text}\n`;
}

function greatest(versions: readonly Version[], compare: (a: Version, b: Version) => number): Version {
  const [first, ...others] = versions;
  if (first === undefined) throw new Error('assertion failed: no versions to choose from');
  return others.reduce((best, version) => (compare(version, best) > 0 ? version : best), first);
}

function compareWritten(a: Version, b: Version): number {
  const [left, right] = [a.writtenAt, b.writtenAt];
  return (left?.seconds ?? 0) - (right?.seconds ?? 0) || (left?.nanos ?? 0) - (right?.nanos ?? 0);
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
