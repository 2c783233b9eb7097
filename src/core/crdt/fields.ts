/**
 * The fields of a key form a nested map of CRDTs. The key's own value is the field with the empty path. A field is identified by
 * its path and its type, so using one name with two types creates two fields.
 *
 * A field exists while it has a change that hasn't been removed. A change therefore wins over a concurrent removal.
 */

import { compareBytes, equalBytes } from '../bytes.ts';
import { compareActors, compareDots, type Dot, sameDot } from '../causality/clocks.ts';
import { lowerBound } from '../sorted-search.ts';
import type { Clocks, DataType, HasSeen, Write } from './data-type.ts';
import { type DotStore, mergeDots, noDots, withoutSeen } from './dot-store.ts';
import { maximum, minimum } from './extremum.ts';
import { flag } from './flag.ts';
import { gCounter } from './g-counter.ts';
import { lwwRegister } from './lww-register.ts';
import { mergeSorted } from './merge-sorted.ts';
import { orSet } from './or-set.ts';
import { pnCounter } from './pn-counter.ts';
import type { StateReader, StateWriter } from './state-codec.ts';
import { twoPhaseSet } from './two-phase-set.ts';

/** The data types, named as in `kindred.v1.Change`. */
export interface DataTypes {
  readonly count: typeof pnCounter;
  readonly countUp: typeof gCounter;
  readonly atLeast: typeof maximum;
  readonly atMost: typeof minimum;
  readonly flag: typeof flag;
  readonly assign: typeof lwwRegister;
  readonly set: typeof orSet;
  readonly onceSet: typeof twoPhaseSet;
}

export const dataTypes: DataTypes = {
  count: pnCounter,
  countUp: gCounter,
  atLeast: maximum,
  atMost: minimum,
  flag,
  assign: lwwRegister,
  set: orSet,
  onceSet: twoPhaseSet,
};

export type TypeName = keyof DataTypes;
export type ChangeOf<Name extends TypeName> = Parameters<DataTypes[Name]['change']>[1];
export type ValueOf<Name extends TypeName> = ReturnType<DataTypes[Name]['valueOf']>;

/** The field numbers in `kindred.v1.Change`. They are stored on disk and must not change. */
const codes: Readonly<Record<TypeName, number>> = {
  count: 2,
  countUp: 3,
  atLeast: 4,
  atMost: 5,
  flag: 6,
  assign: 7,
  set: 9,
  onceSet: 11,
};
const nameOfCode = new Map(Object.entries(codes).map(([name, code]) => [code, name as TypeName]));

/** UTF-8 names, from the outermost to the innermost. */
export type Path = readonly Uint8Array[];

export interface Field {
  readonly path: Path;
  readonly type: TypeName;
  /**
   * The dots of the writes to this field that haven't been removed or superseded. The field exists only if it
   * has at least one dot. A counter also keeps the first dot of each actor (see `dotsAfter`).
   */
  readonly dots: DotStore;
  readonly state: unknown;
}

/** Sorted by path and type. */
export type Fields = readonly Field[];

/** A change to one field. `remove` applies to all fields at or below the path. */
export type Change =
  | {
      [Name in TypeName]: { readonly path: Path; readonly type: Name; readonly change: ChangeOf<Name> };
    }[TypeName]
  | { readonly path: Path; readonly type: 'remove' };

type FieldChange = Exclude<Change, { readonly type: 'remove' }>;

export type FieldName = Pick<Field, 'path' | 'type'>;

export type FieldValue = {
  [Name in TypeName]: { readonly path: Path; readonly type: Name; readonly value: ValueOf<Name> };
}[TypeName];

export function mergeFields(a: Fields, b: Fields, clocks: Clocks): Fields {
  return mergeSorted(a, b, compareFields, (x, y) => {
    const field = (x ?? y) as Field;
    const type = typeOf(field);
    const dots = mergeDots(x?.dots ?? noDots, y?.dots ?? noDots, clocks);
    return withState(field, dots, type.merge(x?.state ?? type.empty, y?.state ?? type.empty, clocks));
  });
}

/** Applies the changes in order. It copies the fields once for each removal of a path, and once for all the changes in between. */
export function changeFields(fields: Fields, changes: readonly Change[], write: Write): Fields {
  let changed = fields;
  let pending: FieldChange[] = [];
  for (const change of changes) {
    if (change.type !== 'remove') pending.push(change);
    else {
      changed = clearFields(withChanges(changed, pending, write), change.path, write.hasSeen);
      pending = [];
    }
  }
  return withChanges(changed, pending, write);
}

function withChanges(fields: Fields, changes: FieldChange[], write: Write): Fields {
  if (changes.length === 0) return fields;
  const changed: Field[] = [];
  let copied = 0;
  // The sort is stable, so the changes to one field keep their order.
  for (const change of changes.sort(compareFields)) {
    // This also copies the change's own field, if it exists.
    let end = lowerBound<FieldName>(fields, change, compareFields);
    if (end < fields.length && isSameField(fields[end] as Field, change)) end++;
    while (copied < end) changed.push(fields[copied++] as Field);
    const last = changed.at(-1);
    const before = last !== undefined && isSameField(last, change) ? changed.pop() : undefined;
    changed.push(changedField(before, change, write));
  }
  while (copied < fields.length) changed.push(fields[copied++] as Field);
  return changed;
}

function changedField(field: Field | undefined, change: FieldChange, write: Write): Field {
  const type = typeOf(change);
  const before = field ?? { path: change.path, type: change.type, dots: noDots, state: type.empty };
  // If another replica removed this counter, its old rows may have survived a merge. Clear those rows before
  // reusing the counter.
  const start = before.dots.length > 0 ? before.state : type.clear(before.state, () => true);
  return { ...before, dots: dotsAfter(before, write.dot), state: type.change(start, change.change, write) };
}

/** Applies only what the change removes, and creates no field. */
export function undoFields(fields: Fields, change: Change, write: Write): Fields {
  if (change.type === 'remove') return clearFields(fields, change.path, write.hasSeen);
  const at = lowerBound<FieldName>(fields, change, compareFields);
  const found = fields[at];
  if (!removesSeen(change) || found === undefined || !isSameField(found, change)) return fields;
  const removal = change.type === 'set' ? { add: [], remove: change.change.remove } : change.change;
  return fields.with(at, { ...found, state: typeOf(found).change(found.state, removal, write) });
}

/**
 * A write supersedes a field's earlier dots, except that a counter keeps the first dot of each actor. A delete uses those dots to
 * tell a changed counter from a new one. That fails if a concurrent removal has dropped them, or if a stored counter never had them.
 */
function dotsAfter(field: Field, dot: Dot): DotStore {
  if (!isCounter(field)) return [dot];
  const firsts = field.dots.filter(
    (each, at) => at === 0 || compareActors(field.dots[at - 1] as Dot, each) !== 0,
  );
  return mergeSorted(firsts, [dot], compareDots, (first, latest) => first ?? latest);
}

/**
 * Clears the fields of a value that has ended, except for the changes that `isKnown` to the replica that has created the value again.
 * `recreated` are that replica's fields. An old counter isn't kept just because the replica knows, but no longer has, its first dots.
 */
export function clearEndedFields(fields: Fields, recreated: Fields, isKnown: HasSeen): Fields {
  const trimmed = mergeSorted(fields, recreated, compareFields, (field, other) => {
    if (field === undefined || !isCounter(field) || field.dots.every(isKnown)) return field;
    const dots = field.dots.filter((dot) => !isKnown(dot) || other?.dots.some((held) => sameDot(held, dot)));
    return { ...field, dots };
  });
  return clearFields(trimmed, [], (dot) => !isKnown(dot));
}

/**
 * Returns true if the change removes only what the client has seen. A removal from a once-set doesn't
 * qualify, because it is unconditional.
 */
export function removesSeen(change: Change): boolean {
  switch (change.type) {
    case 'remove':
      return true;
    case 'flag':
      return !change.change;
    case 'set':
      return change.change.remove.length > 0;
    default:
      return false;
  }
}

/**
 * Returns true if the change would leave an absent field as a client reads it: disabled, zero or empty. In every kind of bucket, an
 * update with only such changes creates no value, and so sets no expiry.
 */
export function addsNothing(change: Change): boolean {
  switch (change.type) {
    case 'remove':
      return true;
    case 'flag':
      return !change.change;
    case 'count':
    case 'countUp':
      return change.change === 0n;
    case 'set':
      return change.change.add.length === 0;
    case 'onceSet':
      // A removal is stored, because it rules out later additions.
      return change.change.add.length === 0 && change.change.remove.length === 0;
    case 'atLeast':
    case 'atMost':
    case 'assign':
      return false;
  }
}

export function isCounter({ type }: Pick<Change, 'type'>): boolean {
  return type === 'count' || type === 'countUp';
}

/** Clears the fields at or below the path. Only changes that the client has seen are removed. */
export function clearFields(fields: Fields, path: Path, hasSeen: HasSeen): Fields {
  return mergeSorted(fields, [], compareFields, (field) => {
    if (field === undefined || !isBelow(field.path, path)) return field;
    const type = typeOf(field);
    const dots = withoutSeen(field.dots, hasSeen);
    // If a counter has changes that the client hasn't seen, the amount to subtract is unknown, so keep the counter.
    if (dots.length > 0 && type.keepsRemoved) return field;
    return withState(field, dots, type.clear(field.state, hasSeen));
  });
}

/** Adds a field, or replaces the field that has the same path and type. */
export function withField(fields: Fields, field: Field): Fields {
  return mergeSorted(fields, [field], compareFields, (before, after) => after ?? before);
}

export function isSameField(a: FieldName, b: FieldName): boolean {
  return compareFields(a, b) === 0;
}

export function exists({ dots }: Field): boolean {
  return dots.length > 0;
}

export function valuesOf(fields: Fields): readonly FieldValue[] {
  return fields
    .filter(exists)
    .map(
      (field) =>
        ({ path: field.path, type: field.type, value: typeOf(field).valueOf(field.state) }) as FieldValue,
    );
}

/** Returns the total number of fields and members, including removed ones that are still stored. */
export function sizeOf(fields: Fields): number {
  return fields.reduce((size, field) => size + 1 + typeOf(field).sizeOf(field.state), 0);
}

/** Returns the total number of fields and members that count toward `data_types.members_max`, which excludes removed counters. */
export function liveSizeOf(fields: Fields): number {
  return fields.reduce(
    (size, field) => (exists(field) ? size + 1 + typeOf(field).sizeOf(field.state) : size),
    0,
  );
}

export function encodeFields(fields: Fields, writer: StateWriter): void {
  writer.varint(fields.length);
  for (const field of fields) {
    const { path, type, dots, state } = field;
    writer.varint(path.length);
    for (const name of path) writer.bytes(name);
    writer.varint(codes[type]);
    writer.varint(dots.length);
    for (const dot of dots) writer.dot(dot);
    typeOf(field).encode(state, writer);
  }
}

/** Throws MalformedError if the encoding is invalid. */
export function decodeFields(reader: StateReader): Fields {
  return reader.list(compareFields, () => {
    const path: Uint8Array[] = [];
    for (let left = reader.count(); left > 0; left--) path.push(reader.bytes());
    const type = nameOfCode.get(reader.varint());
    if (type === undefined) throw reader.malformed('unknown data type');
    const dots = reader.dots((dot) => dot);
    return { path, type, dots, state: typeOf({ type }).decode(reader) };
  });
}

/** The cast is needed because TypeScript can't relate a field's state to its type. */
function typeOf({ type }: { readonly type: TypeName }): DataType<unknown, unknown, unknown> {
  return dataTypes[type] as DataType<unknown, unknown, unknown>;
}

/** Returns `undefined` if nothing is left to store. */
function withState(field: Field, dots: DotStore, state: unknown): Field | undefined {
  if (dots.length === 0 && !typeOf(field).keepsRemoved) return undefined;
  return dots === field.dots && state === field.state ? field : { ...field, dots, state };
}

function isBelow(path: Path, top: Path): boolean {
  return path.length >= top.length && top.every((name, depth) => equalBytes(name, path[depth] as Uint8Array));
}

export function compareFields(a: FieldName, b: FieldName): number {
  const depth = Math.min(a.path.length, b.path.length);
  for (let i = 0; i < depth; i++) {
    const order = compareBytes(a.path[i] as Uint8Array, b.path[i] as Uint8Array);
    if (order !== 0) return order;
  }
  return a.path.length - b.path.length || codes[a.type] - codes[b.type];
}
