/** Validates and converts the changes of an update. These functions throw an OperationError that names the field. */

import type { LimitConfig } from '../config/config.ts';
import { clientChangesMax, nameBytesMax, pathNamesMax } from '../core/crdt/change-limits.ts';
import type { Change, Path } from '../core/crdt/fields.ts';
import { grouped, invalid, tooLarge } from '../core/failure.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import type { ContentChange } from '../core/linearizable/key-content.ts';
import type { TotalChange } from '../core/linearizable/running-totals.ts';
import type { RunningTotal, Change as WireChange } from '../gen/kindred/v1/kv.ts';
import { storedLimits } from './stored-limits.ts';
import { checkValue, encodeValue } from './stored-value.ts';

const memberBytesMax = 1024;
const writerIdBytes = 8;
/**
 * The number of set members that one request may store. No set can grow to even half of this, but a request may repeat members. Removals
 * from an OR-Set store nothing, so they don't count.
 */
export const storedMembersMax: number = 2 * storedLimits.membersMax;
const utf8 = new TextEncoder();

export function changesOf(
  changes: readonly WireChange[],
  bucket: Pick<Bucket, 'valueBytesMax'>,
  limits: Pick<LimitConfig, 'metadataBytesMax'>,
): readonly Change[] {
  checkCount(changes);
  return anyChangesOf(changes, 'changes', bucket, limits);
}

/** Like `changesOf`, but the caller limits the number of changes. `field` is the name of the list. */
export function anyChangesOf(
  changes: readonly WireChange[],
  field: string,
  bucket: Pick<Bucket, 'valueBytesMax'>,
  limits: Pick<LimitConfig, 'metadataBytesMax'>,
): readonly Change[] {
  checkMembers(changes, field);
  return changes.map((change, index) => changeOf(change, `${field}[${index}]`, bucket, limits));
}

/** Like `changesOf`, but also accepts running totals, which only linearizable buckets support. */
export function linearizableChangesOf(
  changes: readonly WireChange[],
  bucket: Pick<Bucket, 'valueBytesMax'>,
  limits: Pick<LimitConfig, 'metadataBytesMax'> & { readonly changesMax?: number },
): readonly ContentChange[] {
  checkCount(changes, limits.changesMax);
  checkMembers(changes, 'changes');
  return changes.map(({ path, change }, index) => {
    const field = `changes[${index}]`;
    if (change?.$case !== 'runningTotal') return changeOf({ path, change }, field, bucket, limits);
    return { path: pathOf(path, `${field}.path`), ...totalOf(change.value, `${field}.running_total`) };
  });
}

function checkCount(changes: readonly WireChange[], changesMax = clientChangesMax): void {
  if (changes.length === 0) throw invalid('changes', `must not be empty; provide 1 to ${changesMax} changes`);
  if (changes.length > changesMax) throw tooLarge('changes', changes.length, changesMax, 'items');
}

function checkMembers(changes: readonly WireChange[], field: string): void {
  let members = 0;
  for (const { change } of changes) {
    if (change?.$case === 'set') members += change.value.add.length;
    else if (change?.$case === 'onceSet') members += change.value.add.length + change.value.remove.length;
  }
  if (members > storedMembersMax) throw tooLarge(field, members, storedMembersMax, 'set members');
}

function totalOf({ writerId, sequence, total }: RunningTotal, field: string): Omit<TotalChange, 'path'> {
  const isFirst = writerId.length === 0;
  if (!isFirst && writerId.length !== writerIdBytes)
    throw invalid(
      `${field}.writer_id`,
      'is not a valid writer ID; pass the value of UpdateResponse.writer_id unchanged',
    );
  if (isFirst !== (sequence === 0) || (isFirst && total !== '0'))
    throw invalid(
      `${field}.sequence`,
      'must be at least 1 when writer_id is set; without a writer_id, both sequence and total must be 0',
    );
  const writer = isFirst ? 0 : Number(Buffer.from(writerId).readBigUInt64BE());
  return { type: 'runningTotal', writer, sequence, total: BigInt(total) };
}

/** Encodes a writer ID. `stamp` is the version number of the update that registered the writer (see `TotalChange.writer`). */
export function writerIdOf(stamp: number): Uint8Array {
  const id = Buffer.alloc(writerIdBytes);
  id.writeBigUInt64BE(BigInt(stamp));
  return id;
}

function changeOf(
  { path: names, change }: WireChange,
  field: string,
  { valueBytesMax }: Pick<Bucket, 'valueBytesMax'>,
  limits: Pick<LimitConfig, 'metadataBytesMax'>,
): Change {
  const path = pathOf(names, `${field}.path`);
  if (change === undefined) throw invalid(field, 'must specify a change, such as count, set or assign');
  switch (change.$case) {
    case 'count':
    case 'countUp':
    case 'atLeast':
    case 'atMost':
      return { path, type: change.$case, change: BigInt(change.value) };
    case 'flag':
      return { path, type: 'flag', change: change.value };
    case 'assign':
      checkValue(change.value, valueBytesMax, limits, `${field}.assign`);
      return { path, type: 'assign', change: encodeValue(change.value) };
    case 'set': {
      const add = storedMembersOf(change.value.add, `${field}.set.add`);
      return {
        path,
        type: 'set',
        change: { add, remove: membersOf(change.value.remove, `${field}.set.remove`) },
      };
    }
    case 'onceSet': {
      const add = storedMembersOf(change.value.add, `${field}.once_set.add`);
      const remove = storedMembersOf(change.value.remove, `${field}.once_set.remove`);
      return { path, type: 'onceSet', change: { add, remove } };
    }
    case 'runningTotal':
      throw invalid(
        `${field}.running_total`,
        'requires a bucket with conflict_policy linearizable; in this bucket, use `count` with a request_id',
      );
    case 'remove':
      if (!change.value)
        throw invalid(
          `${field}.remove`,
          'must be true if set; omit the field instead of setting it to false',
        );
      if (path.length === 0)
        throw invalid(`${field}.path`, 'is required to remove a field; to remove the whole key, use Delete');
      return { path, type: 'remove' };
  }
}

export function pathOf(names: readonly string[], field: string): Path {
  if (names.length > pathNamesMax) throw tooLarge(field, names.length, pathNamesMax, 'names');
  return names.map((name, depth) => {
    const bytes = utf8.encode(name);
    if (bytes.length === 0)
      throw invalid(
        `${field}[${depth}]`,
        `must not be empty; a field name is 1 to ${nameBytesMax} bytes long`,
      );
    if (bytes.length > nameBytesMax) throw tooLarge(`${field}[${depth}]`, bytes.length, nameBytesMax);
    return bytes;
  });
}

/** Copies the members, because each is a view into the whole frame. */
function storedMembersOf(members: readonly Uint8Array[], field: string): readonly Uint8Array[] {
  return membersOf(members, field).map((member) => new Uint8Array(member));
}

function membersOf(members: readonly Uint8Array[], field: string): readonly Uint8Array[] {
  const index = members.findIndex(({ length }) => length === 0 || length > memberBytesMax);
  const length = members[index]?.length;
  if (length === undefined) return members;
  if (length > 0) throw tooLarge(`${field}[${index}]`, length, memberBytesMax);
  throw invalid(
    `${field}[${index}]`,
    `must not be empty; a set member is 1 to ${grouped(memberBytesMax)} bytes long`,
  );
}
