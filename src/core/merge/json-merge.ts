/**
 * Merges JSON siblings: objects field by field, and arrays by union. The common ancestor of siblings isn't stored, so the merge
 * can't tell an addition from a removal. It keeps everything, and marks the fields that have different values.
 */

import { fieldPath, identityOf, type Json } from './json-tree.ts';
import { type Conflict, conflictOf, type MergeDraft } from './text-merge.ts';

/** The value that one sibling has at a path. */
export interface JsonSide {
  readonly number: number;
  readonly json: Json;
}

/** Where a value appears in the draft. */
interface Place {
  readonly path: string;
  readonly indent: string;
  /** The field's name and a colon, if the value is in an object. */
  readonly label: string;
  readonly isLast: boolean;
}

/** Returns an indented draft, which is valid JSON once each conflict is replaced with one of its choices. `sides` must not be empty. */
export function mergeJson(sides: readonly JsonSide[]): MergeDraft {
  const conflicts: Conflict[] = [];
  return { text: linesOf(sides, { path: '', indent: '', label: '', isLast: true }, conflicts), conflicts };
}

function linesOf(sides: readonly JsonSide[], place: Place, conflicts: Conflict[]): string {
  const { path, indent, label, isLast } = place;
  const line = (text: string): string => `${indent}${label}${text}${isLast ? '' : ','}\n`;
  const isObject = sides.every(({ json }) => json.kind === 'object');
  if (isObject || sides.every(({ json }) => json.kind === 'array')) {
    const members = isObject ? fieldsOf(sides, path) : itemsOf(sides, path);
    const lines = members.map((member, index) =>
      linesOf(
        member.sides,
        { ...member, indent: `${indent}  `, isLast: index === members.length - 1 },
        conflicts,
      ),
    );
    const body = lines.length === 0 ? '' : `\n${lines.join('')}${indent}`;
    return line(isObject ? `{${body}}` : `[${body}]`);
  }
  const distinct = [...new Map(sides.map((side) => [identityOf(side.json), side])).values()];
  if (distinct.length === 1 && distinct[0]?.json.kind === 'scalar') return line(distinct[0].json.text);
  const choices = distinct.map((side) => ({ number: side.number, text: linesOf([side], place, conflicts) }));
  const conflict = conflictOf(path, choices);
  conflicts.push(conflict);
  return conflict.marked;
}

interface Member extends Pick<Place, 'path' | 'label'> {
  readonly sides: readonly JsonSide[];
}

function fieldsOf(objects: readonly JsonSide[], path: string): Member[] {
  const fields = objects.flatMap(({ number, json }) =>
    json.kind === 'object' ? [...json.fields].map(([name, field]) => ({ name, number, json: field })) : [],
  );
  return [...Map.groupBy(fields, ({ name }) => name)].map(([name, sides]) => ({
    path: fieldPath(path, name),
    label: `${JSON.stringify(name)}: `,
    sides,
  }));
}

/**
 * Returns the union of the arrays' items. A repeated item keeps the highest count that it has in any one
 * array, so a merge never shortens an array such as `[0, 0]`.
 */
function itemsOf(arrays: readonly JsonSide[], path: string): Member[] {
  const union = new Map<string, Member>();
  for (const { number, json } of arrays) {
    const counts = new Map<string, number>();
    for (const item of json.kind === 'array' ? json.items : []) {
      // With only one array, there is nothing to compare. Skip `identityOf`, which would otherwise run again
      // at every level of nesting.
      const identity = arrays.length === 1 ? '' : identityOf(item);
      const count = (counts.get(identity) ?? 0) + 1;
      counts.set(identity, count);
      union.set(`${count} ${identity}`, { path, label: '', sides: [{ number, json: item }] });
    }
  }
  return [...union.values()];
}
