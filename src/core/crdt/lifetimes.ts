/**
 * A CRDT keeps its fields per *lifetime* (ADR 37). The update that creates a value starts a lifetime, which is named by its dot and has
 * its own expiry. A merge is the union of the lifetimes, and a read combines the live ones. The contents of one lifetime therefore never
 * enter another, whatever is merged. A key has several live lifetimes only if replicas have created it concurrently.
 *
 * A deletion or an expiry *ends* a lifetime, and no update joins it afterward. Its counter rows stay until their actors forget them
 * (removed-counters.ts), and it is dropped with its last field. As in a dot store, the record's clock then stands for it.
 */

import { compareDots, covers, type Dot, emptyClock } from '../causality/clocks.ts';
import type { Clocks } from './data-type.ts';
import { noDots } from './dot-store.ts';
import {
  compareFields,
  decodeFields,
  encodeFields,
  exists,
  type Fields,
  isCounter,
  mergeFields,
} from './fields.ts';
import { mergeSorted } from './merge-sorted.ts';
import { refilledFields } from './reclaimed-state.ts';
import { addCounters, mergeEndedFields, mergeOpenFields } from './removed-counters.ts';
import type { StateReader, StateWriter } from './state-codec.ts';
import { type Contents, isLiveState, laterExpiry } from './state-expiry.ts';
import { mergeUnnamed, type UnnamedLifetime } from './unnamed-lifetime.ts';

export interface NamedLifetime extends Contents {
  readonly name: Dot;
  /** 0 until the lifetime ends. Afterward, the `setAt` of the latest expiry that has ended with it, or at least 1. */
  readonly endedAt: number;
  /** True if the lifetime has expired and lost its contents, which a merge must not take for a removal. */
  readonly isReclaimed: boolean;
}

export type Lifetime = NamedLifetime | UnnamedLifetime;

/** Sorted by name. The unnamed lifetime comes first. */
export type Lifetimes = readonly Lifetime[];

const never = Number.POSITIVE_INFINITY;
const noFields: Fields = [];
const noContents: Contents = { fields: noFields, expiry: { isFirst: false, setAt: 0, expiresAt: undefined } };
const noClocks: Clocks = { a: emptyClock, b: emptyClock };

export function endOf({ expiry }: Contents): number {
  return expiry.expiresAt ?? never;
}

/** Returns the value that a read sees. It expires with the last of its lifetimes. */
export function contentsAt(lifetimes: Lifetimes, nowMicros: number): Contents {
  const live: readonly Contents[] = lifetimes.filter((lifetime) => isLiveState(lifetime, nowMicros));
  if (live.length < 2) return live[0] ?? noContents;
  const { expiresAt, setAt } = live.reduce((a, b) => (endOf(b) > endOf(a) ? b : a)).expiry;
  const isFirst = live.every(({ expiry }) => expiry.isFirst);
  return {
    fields: fieldsOfAll(live),
    expiry: {
      isFirst,
      setAt: isFirst ? live.reduce((first, { expiry }) => Math.min(first, expiry.setAt), never) : setAt,
      expiresAt,
    },
  };
}

/** Returns the value as of the latest change. If the timestamp is beyond every expiry, it returns what expires last. */
export function latestContents(lifetimes: Lifetimes, changedAt: number): Contents {
  let end = Number.NEGATIVE_INFINITY;
  for (const lifetime of lifetimes) if (lifetime.fields.some(exists)) end = Math.max(end, endOf(lifetime));
  return contentsAt(lifetimes, Math.min(changedAt, end - 1));
}

/** Combines the two halves, so that no field is copied once for every lifetime. `live` must not be empty. */
function fieldsOfAll(live: readonly Contents[]): Fields {
  if (live.length === 1) return (live[0] as Contents).fields.filter(exists);
  const half = Math.ceil(live.length / 2);
  return combinedFields(fieldsOfAll(live.slice(0, half)), fieldsOfAll(live.slice(half)));
}

function combinedFields(a: Fields, b: Fields): Fields {
  return mergeSorted(a, b, compareFields, (x, y) => {
    if (x === undefined || y === undefined) return x ?? y;
    return isCounter(x) ? addCounters(x, y) : mergeFields([x], [y], noClocks)[0];
  });
}

/** Returns `a` itself if `b` adds nothing. */
export function mergeLifetimes(a: Lifetimes, b: Lifetimes, clocks: Clocks): Lifetimes {
  return mergeSorted(a, b, compareLifetimes, (x, y) => {
    const one = (x ?? y) as Lifetime;
    if (one.name === undefined)
      return mergeUnnamed(x as UnnamedLifetime | undefined, y as UnnamedLifetime | undefined, clocks);
    if (x !== undefined && y !== undefined) return mergeNamed(one, y as NamedLifetime, clocks);
    if (!covers(x === undefined ? clocks.a : clocks.b, one.name)) return one;
    // The other replica has dropped the lifetime, so only the changes that it hasn't seen remain.
    const dropped = { ...(one.endedAt > 0 ? one : ended(one)), fields: noFields };
    const rest = mergeNamed(one, dropped, x === undefined ? { a: clocks.b, b: clocks.a } : clocks);
    return rest?.fields.length === 0 ? undefined : rest;
  });
}

function mergeNamed(a: NamedLifetime, b: NamedLifetime, clocks: Clocks): NamedLifetime | undefined {
  const expiry = laterExpiry(a.expiry, b.expiry);
  const endedAt = Math.max(a.endedAt, b.endedAt);
  // A copy that was touched in time revives a reclaimed lifetime, and a deletion must remove what such a copy has.
  const staysReclaimed = (one: NamedLifetime): boolean =>
    one.isReclaimed && (expiry.expiresAt ?? never) <= endOf(one) && one.endedAt === endedAt;
  const isReclaimed = (a.isReclaimed && b.isReclaimed) || staysReclaimed(a) || staysReclaimed(b);
  const fieldsOf = (one: NamedLifetime, other: NamedLifetime, side: keyof Clocks): Fields => {
    if (isReclaimed) return withoutContents(one.fields);
    return one.isReclaimed ? refilledFields(one.fields, clocks[side], other.fields) : one.fields;
  };
  const merge = endedAt > 0 ? mergeEndedFields : mergeOpenFields;
  const fields = merge(fieldsOf(a, b, 'a'), fieldsOf(b, a, 'b'), clocks);
  if (endedAt > 0 && fields.length === 0 && !isReclaimed) return undefined;
  const isSame =
    fields === a.fields && expiry === a.expiry && endedAt === a.endedAt && isReclaimed === a.isReclaimed;
  return isSame ? a : { name: a.name, fields, expiry, endedAt, isReclaimed };
}

/** Ends a lifetime. If its expiry was set after `seenAt`, that expiry still applies to whatever remains of the value. */
export function ended(lifetime: NamedLifetime, seenAt: number = never): NamedLifetime {
  const endedAt = Math.max(1, Math.min(lifetime.expiry.setAt, seenAt));
  return endedAt > lifetime.endedAt ? { ...lifetime, endedAt } : lifetime;
}

/** Counters keep their rows, because an actor must never count from an earlier total. */
export function withoutContents(fields: Fields): Fields {
  return mergeSorted(fields, noFields, compareFields, (field) => {
    if (field === undefined || !isCounter(field)) return undefined;
    return exists(field) ? { ...field, dots: noDots } : field;
  });
}

export function compareLifetimes({ name: a }: Lifetime, { name: b }: Lifetime): number {
  return a && b ? compareDots(a, b) : Number(a !== undefined) - Number(b !== undefined);
}

const flagNamed = 1;
const flagExpires = 2;
const flagFirst = 4;
const flagReclaimed = 8;

/**
 * The encoding must not change:
 *
 *     varint lifetimes, then each, ascending by name:
 *       varint flags
 *       [dot name], varint ended-at         the unnamed lifetime has its changed-at instead
 *       varint set-at, [varint expires-at]
 *       fields
 */
export function encodeLifetimes(lifetimes: Lifetimes, writer: StateWriter): void {
  writer.varint(lifetimes.length);
  for (const lifetime of lifetimes) {
    const { isFirst, setAt, expiresAt } = lifetime.expiry;
    const ofName = lifetime.name === undefined ? 0 : flagNamed | (lifetime.isReclaimed ? flagReclaimed : 0);
    writer.varint(ofName | (expiresAt === undefined ? 0 : flagExpires) | (isFirst ? flagFirst : 0));
    if (lifetime.name !== undefined) writer.dot(lifetime.name);
    writer.varint(lifetime.name === undefined ? lifetime.changedAt : lifetime.endedAt);
    writer.varint(setAt);
    if (expiresAt !== undefined) writer.varint(expiresAt);
    encodeFields(lifetime.fields, writer);
  }
}

/** Throws MalformedError if the encoding is invalid. */
export function decodeLifetimes(reader: StateReader): Lifetimes {
  return reader.list(compareLifetimes, (): Lifetime => {
    const flags = reader.varint();
    if (flags >= 2 * flagReclaimed || (flags & (flagNamed | flagReclaimed)) === flagReclaimed)
      throw reader.malformed(`invalid lifetime flags ${flags}`);
    const name = flags & flagNamed ? reader.dot() : undefined;
    const time = reader.varint();
    const setAt = reader.varint();
    const expiresAt = flags & flagExpires ? reader.varint() : undefined;
    const expiry = { isFirst: (flags & flagFirst) !== 0, setAt, expiresAt };
    const fields = decodeFields(reader);
    if (name === undefined) return { fields, changedAt: time, expiry, updates: [] };
    const isReclaimed = (flags & flagReclaimed) !== 0;
    if (isReclaimed && fields.some(exists)) throw reader.malformed('reclaimed lifetime has contents');
    return { name, fields, expiry, endedAt: time, isReclaimed };
  });
}
