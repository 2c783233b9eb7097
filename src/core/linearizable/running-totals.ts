/**
 * Running totals: a client sends the sum of all that it has added to a counter so far, and the counter adds what it has not
 * counted yet. So a message that comes late or twice changes nothing, however much time has passed.
 *
 * The totals are stored beside their counter, in a register that readers never see: its last name is empty, and it counts as
 * removed. Earlier releases drop this register when they next update the key. The clients are then refused, and start again.
 *
 * Each client has a row of 24 bytes in it: u64 writer, u64 sequence, i64 total. The row that was used last is the last one. This
 * form may not change.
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
  /** Of the counter. */
  readonly path: Path;
  readonly type: 'runningTotal';
  /** The stamp of the update that made the client's row. 0: the client has none yet, and adds nothing. */
  readonly writer: number;
  /** Of the client's calls. A greater one replaces what is known. */
  readonly sequence: number;
  readonly total: bigint;
}

export type TotalRejection =
  /** The client has no row. An earlier attempt may have been counted when it had one. */
  | { readonly kind: 'writer-expired' }
  /** A call with this sequence had another total. */
  | { readonly kind: 'other-total' };

export type CountedTotal =
  | { readonly kind: 'counted'; readonly fields: Fields }
  | { readonly kind: 'counted-before' }
  | TotalRejection;

/** A counter remembers so many clients. */
export const writersMax = 4_096;

const rowLength = 24;
const noRows = new Uint8Array(0);
const noName = new Uint8Array(0);

/** `stamp`: that of the record which is being made. It names a new client. */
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

/** Whether the field holds totals, and is kept though nobody is shown it. */
export function isTotals(field: Field): boolean {
  return field.type === 'assign' && !exists(field) && field.path.at(-1)?.length === 0;
}

function counted(
  fields: Fields,
  { path }: TotalChange,
  write: Write,
  made: { readonly place: Pick<Field, 'path' | 'type'>; readonly rows: Uint8Array; readonly amount: bigint },
): CountedTotal {
  const changed = changeFields(fields, { path, type: 'count', change: made.amount }, write);
  const assignment: Assignment = { ...linearizableWriter, counter: 1, writtenAt: 0, value: made.rows };
  return { kind: 'counted', fields: withField(changed, { ...made.place, dots: [], state: [assignment] }) };
}

function rowsOf(field: Field | undefined): Uint8Array {
  return (field?.state as readonly Assignment[] | undefined)?.[0]?.value ?? noRows;
}

/** -1: there is none. */
function findRow(rows: Uint8Array, writer: number): number {
  const view = viewOf(rows);
  const wanted = BigInt(writer);
  for (let at = rows.length - rowLength; at >= 0; at -= rowLength)
    if (view.getBigUint64(at, true) === wanted) return at;
  return -1;
}

/** Adds a row at the end. It replaces the one at `before`. -1: it replaces none, or the first one where there are too many. */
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
