/**
 * A linearizable key is exported as a snapshot: one write that creates its whole value. The rows of its counters can therefore shrink
 * from one export to the next, but a merge keeps the larger row (crdt/g-counter.ts). To make the later snapshot win, each row starts
 * at a count that grows with the revision.
 */

import { type Dot, isClosed } from '../../core/causality/clocks.ts';
import type { VersionedRecord } from '../../core/causality/record.ts';
import { exists, type Field } from '../../core/crdt/fields.ts';
import type { Rows } from '../../core/crdt/g-counter.ts';
import type { PnCounter } from '../../core/crdt/pn-counter.ts';
import { revisionReplica } from '../../core/identity.ts';

/** Exceeds the value of any counter. */
const countsPerRevision = 2n ** 64n;

/** Returns the dot of a CRDT that came from a linearizable bucket, or `undefined` for any other record. */
export function snapshotDot({ clock, state }: VersionedRecord): Dot | undefined {
  const dot = state !== undefined && clock.length === 1 ? clock[0] : undefined;
  return dot?.replica === revisionReplica && !isClosed(dot) ? dot : undefined;
}

/** Returns a record with the same value, whose counters win over those of earlier revisions. */
export function withRaisedCounters(
  record: VersionedRecord,
  { replica, epoch, counter }: Dot,
): VersionedRecord {
  const start = BigInt(counter) * countsPerRevision;
  const raised = (rows: Rows): Rows => {
    const { counted = 0n, removed = 0n } = rows[0] ?? {};
    // The record was exported again after an import had raised it.
    if (counted >= countsPerRevision) return rows;
    return [{ replica, epoch, counted: start + counted, removed: start + removed }];
  };
  const raisedField = (field: Field): Field => {
    if (!exists(field)) return field;
    if (field.type === 'countUp') return { ...field, state: raised(field.state as Rows) };
    if (field.type !== 'count') return field;
    const { added, subtracted } = field.state as PnCounter;
    return { ...field, state: { added: raised(added), subtracted: raised(subtracted) } };
  };
  const { state } = record;
  return state === undefined
    ? record
    : { ...record, state: { ...state, fields: state.fields.map(raisedField) } };
}
