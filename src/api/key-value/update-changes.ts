/**
 * Checks the changes that a client asks for and translates them for the store. Functions throw OperationError, which names the
 * field.
 */

import type { LimitConfig } from '../../config/config.ts';
import { grouped, invalid, tooLarge } from '../../core/coordinator/failure.ts';
import type { Change, Path } from '../../core/crdt/fields.ts';
import type { SetChange } from '../../core/crdt/or-set.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { ContentChange } from '../../core/linearizable/key-content.ts';
import type { TotalChange } from '../../core/linearizable/running-totals.ts';
import type {
  RunningTotal,
  Change as WireChange,
  SetChange as WireSetChange,
} from '../../gen/kindred/v1/kv.ts';
import { checkValue, encodeValue } from './stored-value.ts';

/** The most changes in one update. */
const changesMax = 100;
const namesMax = 8;
const nameBytesMax = 255;
const memberBytesMax = 1024;
const writerIdBytes = 8;

export function changesOf(
  changes: readonly WireChange[],
  bucket: Pick<Bucket, 'valueBytesMax'>,
  limits: Pick<LimitConfig, 'metadataBytesMax'>,
): readonly Change[] {
  checkCount(changes);
  return changes.map((change, index) => changeOf(change, `changes[${index}]`, bucket, limits));
}

/** The same for a linearizable bucket, where counters take running totals, too. */
export function linearizableChangesOf(
  changes: readonly WireChange[],
  bucket: Pick<Bucket, 'valueBytesMax'>,
  limits: Pick<LimitConfig, 'metadataBytesMax'>,
): readonly ContentChange[] {
  checkCount(changes);
  return changes.map(({ path, change }, index) => {
    const field = `changes[${index}]`;
    if (change?.$case !== 'runningTotal') return changeOf({ path, change }, field, bucket, limits);
    return { path: pathOf(path, `${field}.path`), ...totalOf(change.value, `${field}.running_total`) };
  });
}

function checkCount(changes: readonly WireChange[]): void {
  if (changes.length === 0) throw invalid('changes', `is empty; give 1 to ${changesMax} changes`);
  if (changes.length > changesMax) throw tooLarge('changes', changes.length, changesMax, 'items');
}

function totalOf({ writerId, sequence, total }: RunningTotal, field: string): Omit<TotalChange, 'path'> {
  const isFirst = writerId.length === 0;
  if (!isFirst && writerId.length !== writerIdBytes)
    throw invalid(`${field}.writer_id`, 'is none that an answer had: send back UpdateResponse.writer_id');
  if (isFirst !== (sequence === 0) || (isFirst && total !== '0'))
    throw invalid(
      `${field}.sequence`,
      'counts calls from 1; only a call without a writer_id has none, and it adds nothing',
    );
  const writer = isFirst ? 0 : Number(Buffer.from(writerId).readBigUInt64BE());
  return { type: 'runningTotal', writer, sequence, total: BigInt(total) };
}

/** `stamp`: see `TotalChange.writer`. */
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
  if (change === undefined) throw invalid(field, 'has no change: see the proto file for what there is');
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
    case 'set':
    case 'onceSet': {
      const name = change.$case === 'set' ? 'set' : 'once_set';
      return { path, type: change.$case, change: setChangeOf(change.value, `${field}.${name}`) };
    }
    case 'runningTotal':
      throw invalid(
        `${field}.running_total`,
        'is for buckets with conflict_policy linearizable: use `count` here, with a request_id',
      );
    case 'remove':
      if (!change.value) throw invalid(`${field}.remove`, 'must be true when set; leave it out instead');
      if (path.length === 0)
        throw invalid(`${field}.path`, 'is required to remove a field; Delete removes the key');
      return { path, type: 'remove' };
  }
}

function pathOf(names: readonly string[], field: string): Path {
  if (names.length > namesMax) throw tooLarge(field, names.length, namesMax, 'names');
  return names.map((name, depth) => {
    const bytes = new TextEncoder().encode(name);
    if (bytes.length === 0)
      throw invalid(`${field}[${depth}]`, `is empty; a name has 1 to ${nameBytesMax} bytes`);
    if (bytes.length > nameBytesMax) throw tooLarge(`${field}[${depth}]`, bytes.length, nameBytesMax);
    return bytes;
  });
}

function setChangeOf({ add, remove }: WireSetChange, field: string): SetChange {
  return { add: membersOf(add, `${field}.add`), remove: membersOf(remove, `${field}.remove`) };
}

function membersOf(members: readonly Uint8Array[], field: string): readonly Uint8Array[] {
  return members.map((member, index) => {
    const { length } = member;
    if (length === 0)
      throw invalid(`${field}[${index}]`, `is empty; a member has 1 to ${grouped(memberBytesMax)} bytes`);
    if (length > memberBytesMax) throw tooLarge(`${field}[${index}]`, length, memberBytesMax);
    // A copy, because the request's bytes are a view of a whole frame.
    return new Uint8Array(member);
  });
}
