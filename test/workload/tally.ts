/** Extracts the fields that `updater` clients change from a stored record. */

import { crc32 } from 'node:zlib';
import { decodeRecord } from '../../src/core/causality/record-codec.ts';
import { valuesOf } from '../../src/core/crdt/fields.ts';
import type { Tally } from '../checkers/updates-count.ts';

/** `record` is in hexadecimal, or `undefined` if the key was never updated. */
export function tallyOf(record: string | undefined): Tally {
  const { state } = record === undefined ? {} : decodeRecord(Buffer.from(record, 'hex'), crc32);
  const fields = new Map(
    valuesOf(state?.fields ?? []).map(({ path, value }) => [
      Buffer.from(path.at(-1) ?? []).toString(),
      value,
    ]),
  );
  const members = (fields.get('members') ?? []) as readonly Uint8Array[];
  return {
    count: Number(fields.get('count') ?? 0),
    up: Number(fields.get('up') ?? 0),
    removed: Number(fields.get('removed') ?? 0),
    members: new Set(members.map((member) => Buffer.from(member).toString())),
  };
}
