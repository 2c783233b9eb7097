/** Decides which writes a key still accepts after merges have grown its context beyond `contextBytesMax`. */

import { exists } from '../crdt/fields.ts';
import { contextOf, type VersionedRecord } from './record.ts';
import { contextLength, contextTokenBytesMax } from './record-codec.ts';

/**
 * Returns true if a write is allowed although the key's context is too large. The write must resolve siblings
 * or remove data. The resulting context must also fit in a token that clients can send. Such a write may make
 * the record larger, because a new version stores the writer's whole clock.
 */
export function mayExceedContext(
  before: VersionedRecord | undefined,
  { record, isRemoval }: { readonly record: VersionedRecord; readonly isRemoval?: boolean | undefined },
): boolean {
  if (before === undefined || contextLength(contextOf(record)) > contextTokenBytesMax) return false;
  return (
    isRemoval === true ||
    record.versions.length < before.versions.length ||
    valueCount(record) < valueCount(before)
  );
}

function valueCount({ versions, state }: VersionedRecord): number {
  return (
    versions.filter(({ value }) => value !== undefined).length + (state?.fields.some(exists) === true ? 1 : 0)
  );
}
