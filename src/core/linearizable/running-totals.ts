/**
 * Idempotent counter updates. A client sends the sum of everything it has added so far, and the counter adds only the part that it
 * hasn't counted yet. A late or duplicate message therefore has no effect, however much time has passed.
 *
 * The totals are stored next to the counter in a hidden register, which has an empty last path element and is
 * marked as removed. If the register is missing, the clients' updates fail, and the clients must register again.
 *
 * Each client has a 24-byte row: u64 writer, u64 sequence, i64 total. The most recently used row is last. This format must not
 * change.
 */

import type { Write } from '../crdt/data-type.ts';
import {
  changeFields,
  exists,
  type Field,
  type Fields,
  isSameField,
  type Path,
  withField,
} from '../crdt/fields.ts';
import type { Assignment } from '../crdt/lww-register.ts';
import { linearizableWriter } from './linearizable-record.ts';

export interface TotalChange {
  /** The counter's path. */
  readonly path: Path;
  readonly type: 'runningTotal';
  /** The client's writer ID: the version number of the update that created its row. Pass 0 to register without adding anything. */
  readonly writer: number;
  /** The client's sequence number. The stored total is replaced only if this number is higher than the stored one. */
  readonly sequence: number;
  readonly total: bigint;
}

export type TotalRejection =
  /** The client has no row in the table of totals. The row may have been evicted after an earlier attempt was counted. */
  | { readonly kind: 'writer-expired' }
  /** An earlier call with this sequence number had a different total. */
  | { readonly kind: 'other-total' };

export type CountedTotal =
  | { readonly kind: 'counted'; readonly fields: Fields }
  | { readonly kind: 'counted-before' }
  | TotalRejection;

/** The number of clients that a counter remembers. */
export const writersMax = 4_096;

const rowLength = 24;
const noRows = new Uint8Array(0);
const noName = new Uint8Array(0);

/** `stamp` is the version number of the new record. It becomes the writer ID of a new client. */
export function countTotal(fields: Fields, asked: TotalChange, write: Write, stamp: number): CountedTotal {
  const { path, writer, sequence, total } = asked;
  const place = { path: [...path, noName], type: 'assign' } as const;
  const rows = rowsOf(fields.find((field) => isSameField(field, place)));
  if (writer === 0)
    return counted(fields, asked, write, { place, rows: withRow(rows, -1, stamp, 0, 0n), amount: 0n });
  const at = findRow(rows, writer);
  if (at < 0) return { kind: 'writer-expired' };
  const view = viewOf(rows);
  const known = Number(view.getBigUint64(at + 8, true));
  const before = view.getBigInt64(at + 16, true);
  if (sequence === known && total !== before) return { kind: 'other-total' };
  if (sequence <= known) return { kind: 'counted-before' };
  const kept = withRow(rows, at, writer, sequence, total);
  return counted(fields, asked, write, { place, rows: kept, amount: total - before });
}

/** Returns true for the hidden register that stores the clients' totals. It is kept even though it is marked as removed. */
export function isTotals(field: Field): boolean {
  return field.type === 'assign' && !exists(field) && field.path.at(-1)?.length === 0;
}

function counted(
  fields: Fields,
  { path }: TotalChange,
  write: Write,
  made: { readonly place: Pick<Field, 'path' | 'type'>; readonly rows: Uint8Array; readonly amount: bigint },
): CountedTotal {
  const changed = changeFields(fields, [{ path, type: 'count', change: made.amount }], write);
  const assignment: Assignment = { ...linearizableWriter, counter: 1, writtenAt: 0, value: made.rows };
  return { kind: 'counted', fields: withField(changed, { ...made.place, dots: [], state: [assignment] }) };
}

function rowsOf(field: Field | undefined): Uint8Array {
  return (field?.state as readonly Assignment[] | undefined)?.[0]?.value ?? noRows;
}

/** Returns the byte offset of the writer's row, or -1. */
function findRow(rows: Uint8Array, writer: number): number {
  const view = viewOf(rows);
  const wanted = BigInt(writer);
  for (let at = rows.length - rowLength; at >= 0; at -= rowLength)
    if (view.getBigUint64(at, true) === wanted) return at;
  return -1;
}

/** Appends a row and removes the row at offset `before`. If `before` is -1, evicts the oldest row only when the table is full. */
function withRow(
  rows: Uint8Array,
  before: number,
  writer: number,
  sequence: number,
  total: bigint,
): Uint8Array {
  const left = before < 0 && rows.length >= writersMax * rowLength ? 0 : before;
  const length = left < 0 ? rows.length : rows.length - rowLength;
  const made = new Uint8Array(length + rowLength);
  if (left < 0) made.set(rows);
  else {
    made.set(rows.subarray(0, left));
    made.set(rows.subarray(left + rowLength), left);
  }
  const view = viewOf(made);
  view.setBigUint64(length, BigInt(writer), true);
  view.setBigUint64(length + 8, BigInt(sequence), true);
  view.setBigInt64(length + 16, total, true);
  return made;
}

function viewOf({ buffer, byteOffset, byteLength }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, byteLength);
}
