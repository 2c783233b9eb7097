/**
 * The state of a CRDT key: its lifetimes and its recent updates. A record has at most one state, and merging two states needs only their
 * records' vector clocks. A state without `lifetimes` is a single unnamed one (unnamed-lifetime.ts).
 *
 * A deleted key keeps its state, because other replicas may still increment its counters. The state is garbage-collected with the
 * record (repair/core/tombstone.ts).
 */

import { type ByteReader, MalformedError } from '../binary.ts';
import { descends, type VectorClock } from '../causality/clocks.ts';
import type { Clocks, HasSeen, Write } from './data-type.ts';
import type { Ending } from './ended-lifetime.ts';
import { decodeFields, encodeFields, exists, type Fields } from './fields.ts';
import { compareUpdates, KnownUpdate, latestUpdates, updatesMax, withLatest } from './known-update.ts';
import {
  deleteLifetime,
  isOpen,
  type LifetimeRules,
  updateLifetimes,
  withFields,
} from './lifetime-changes.ts';
import {
  contentsAt,
  decodeLifetimes,
  encodeLifetimes,
  endOf,
  type Lifetime,
  type Lifetimes,
  latestContents,
  mergeLifetimes,
  withoutContents,
} from './lifetimes.ts';
import { isReclaimedState, reclaimedFields } from './reclaimed-state.ts';
import type { StateReader, StateWriter } from './state-codec.ts';
import { isLiveState, type StateExpiry } from './state-expiry.ts';
import { deleteUnnamed, mergeUnnamed, updateUnnamed } from './unnamed-lifetime.ts';
import type { Update } from './update.ts';

export type { Update };
export { isLiveState, updatesMax };

export interface TypedState {
  /** The value as of its latest change. A read uses `stateAt`, because a part of it may expire before the rest. */
  readonly fields: Fields;
  /** The hybrid clock time of the latest change or removal, in microseconds since 1970. */
  readonly changedAt: number;
  /** When the last of `fields` expires. */
  readonly expiry: StateExpiry;
  /** The most recent updates, sorted by time and dot. */
  readonly updates: readonly KnownUpdate[];
  /** If this is set, `fields` and `expiry` are derived from it. It requires storage format 16. */
  readonly lifetimes?: Lifetimes | undefined;
}

const flagLives = 1;
const flagExpires = 2;
const flagFirst = 4;
const flagLifetimes = 8;
const noUpdates: readonly KnownUpdate[] = [];

function stateOf(lifetimes: Lifetimes, changedAt: number, updates: readonly KnownUpdate[]): TypedState {
  const { fields, expiry } = latestContents(lifetimes, changedAt);
  return { fields, changedAt, expiry, updates, lifetimes };
}

export function lifetimesOf(state: TypedState | undefined): Lifetimes {
  if (state === undefined) return [];
  const { fields, changedAt, expiry, lifetimes } = state;
  return lifetimes ?? [{ fields, changedAt, expiry, updates: noUpdates }];
}

/** Returns the value that a read sees, or `undefined` if there is none. The result is for reading only. */
export function stateAt(state: TypedState | undefined, nowMicros: number): TypedState | undefined {
  if (state === undefined || !isLiveState(state, nowMicros)) return undefined;
  if ((state.lifetimes?.length ?? 0) < 2) return state;
  const { fields, expiry } = contentsAt(lifetimesOf(state), nowMicros);
  return { ...state, fields, expiry };
}

/** Returns the expiry of the live lifetime that ends first. The state must be live. */
export function nextExpiry(state: TypedState, nowMicros: number): StateExpiry {
  const live = lifetimesOf(state).filter((lifetime) => isLiveState(lifetime, nowMicros));
  return live.reduce((a, b) => (endOf(b) < endOf(a) ? b : a)).expiry;
}

/** Merges the states of two replicas. Returns one of the arguments if it already equals the result. */
export function mergeStates(
  a: TypedState | undefined,
  b: TypedState | undefined,
  clocks: Clocks,
): TypedState | undefined {
  if (a?.lifetimes === undefined && b?.lifetimes === undefined) return mergeUnnamed(a, b, clocks);
  // Usually `b` descends from `a`, so the result is just `b`.
  if (!descends(clocks.a, clocks.b)) return mergeStatesInto(b, a, { a: clocks.b, b: clocks.a });
  return mergeStatesInto(a, b, clocks);
}

/** Tries `a` first. */
function mergeStatesInto(a: TypedState | undefined, b: TypedState | undefined, clocks: Clocks): TypedState {
  const merged = mergeInto(a, b, clocks);
  if (merged === a) return merged;
  return b !== undefined && mergeInto(b, a, { a: clocks.b, b: clocks.a }) === b ? b : merged;
}

/** Returns `a` itself if `b` adds nothing. */
function mergeInto(a: TypedState | undefined, b: TypedState | undefined, clocks: Clocks): TypedState {
  const lifetimes = mergeLifetimes(lifetimesOf(a), lifetimesOf(b), clocks);
  const changedAt = Math.max(a?.changedAt ?? 0, b?.changedAt ?? 0);
  const updates = latestUpdates(a?.updates ?? noUpdates, b?.updates ?? noUpdates);
  const isSame = lifetimes === a?.lifetimes && changedAt === a.changedAt && updates === a.updates;
  return isSame ? a : stateOf(lifetimes, changedAt, updates);
}

/**
 * Without `rules`, the update starts no named lifetime, and the state must have none. The caller must have confirmed with the other
 * replicas that an expired state has really expired (see `mustRead`).
 */
export function updateState(
  state: TypedState | undefined,
  update: Update,
  write: Write,
  nowMicros: number,
  rules?: LifetimeRules,
): TypedState {
  const staysUnnamed = state?.lifetimes === undefined && !startsLifetime(state, nowMicros);
  if (rules === undefined || staysUnnamed) return updateUnnamed(state, update, write, nowMicros);
  const lifetimes = updateLifetimes(lifetimesOf(state), update, write, nowMicros, rules);
  return stateOf(lifetimes, write.writtenAt, withLatest(state?.updates ?? noUpdates, update, write));
}

/** Returns true if an update would start a new lifetime. */
export function startsLifetime(state: TypedState | undefined, nowMicros: number): boolean {
  return !lifetimesOf(state).some((lifetime) => isLiveState(lifetime, nowMicros) && isOpen(lifetime));
}

/**
 * Applies a deletion, which removes the changes that the client has seen and ends their lifetimes. `writtenAt` may be backdated (see
 * `keepsLater`). An unnamed lifetime ends only if `ending` is given.
 */
export function deleteValue(
  state: TypedState,
  hasSeen: HasSeen,
  writtenAt: number,
  ending?: Ending,
): TypedState {
  if (state.lifetimes === undefined) return deleteUnnamed(state, hasSeen, writtenAt, ending);
  const seenAt = ending !== undefined && ending.seenAt < state.changedAt ? ending.seenAt : undefined;
  const lifetimes = state.lifetimes.flatMap((lifetime): Lifetime | readonly [] =>
    lifetime.name === undefined
      ? deleteUnnamed(lifetime, hasSeen, writtenAt, ending)
      : deleteLifetime(lifetime, hasSeen, seenAt),
  );
  return stateOf(lifetimes, Math.max(state.changedAt, writtenAt), state.updates);
}

/** Replaces the fields of each lifetime. */
export function mapFields(state: TypedState, change: (lifetime: Lifetime) => Fields): TypedState {
  if (state.lifetimes === undefined) return { ...state, fields: change(state) };
  const lifetimes = state.lifetimes.map((lifetime) => withFields(lifetime, change(lifetime), 0));
  return stateOf(lifetimes, state.changedAt, state.updates);
}

/** Drops the contents of a state whose lifetimes have all expired. `clock` is that of its record. */
export function reclaimState(state: TypedState, clock: VectorClock): TypedState {
  if (!state.fields.some(exists)) return state;
  if (state.lifetimes === undefined) return { ...state, fields: reclaimedFields(state, clock) };
  const lifetimes = state.lifetimes.map((lifetime): Lifetime => {
    if (!lifetime.fields.some(exists)) return lifetime;
    if (lifetime.name === undefined) return { ...lifetime, fields: reclaimedFields(lifetime, clock) };
    return { ...lifetime, fields: withoutContents(lifetime.fields), isReclaimed: true };
  });
  return stateOf(lifetimes, state.changedAt, state.updates);
}

/** Returns true if the state has lost its expired contents, as opposed to having been deleted. */
export function wasReclaimed(state: TypedState): boolean {
  return lifetimesOf(state).some((one) => (one.name === undefined ? isReclaimedState(one) : one.isReclaimed));
}

/** Returns true if the state has expired but still has its fields. */
export function isExpiredState(state: TypedState | undefined, nowMicros: number): boolean {
  return state !== undefined && !isLiveState(state, nowMicros) && state.fields.some(exists);
}

export function updateOfRequest(
  state: TypedState | undefined,
  requestId: Uint8Array,
): KnownUpdate | undefined {
  return state?.updates.find((update) => update.isOf(requestId));
}

/** When a record or its CRDT state was deleted or expires. repair/core/tombstone.ts uses it to collect tombstones. */
export interface Death {
  /** The time at which all of the record's versions are deleted or expired. It may be in the future. 0 if there are no versions. */
  readonly deadSinceMicros: number;
  /** The latest timestamp of any version, on the hybrid clock. */
  readonly writtenAtMicros: number;
  /** When the last value expires, on the wall clock. 0 if all versions are deletions. */
  readonly expiresAtMicros: number;
  /** A lower bound on the longest TTL. It can be 0 for a live value that was written while the hybrid clock was ahead. */
  readonly ttlMicros: number;
}

/** Returns `undefined` if the state hasn't been deleted and has no expiry. */
export function deathOfState(state: TypedState): Death | undefined {
  return deathOfHead({ ...state, lives: state.fields.some(exists) });
}

export function encodeState(state: TypedState, writer: StateWriter): void {
  const { fields, changedAt, expiry, updates, lifetimes } = state;
  const { isFirst, setAt, expiresAt } = expiry;
  // The fields that `deathOfEncodedState` needs come first.
  writer.varint(
    (fields.some(exists) ? flagLives : 0) |
      (expiresAt === undefined ? 0 : flagExpires) |
      (isFirst ? flagFirst : 0) |
      (lifetimes === undefined ? 0 : flagLifetimes),
  );
  writer.varint(changedAt);
  writer.varint(setAt);
  if (expiresAt !== undefined) writer.varint(expiresAt);
  if (lifetimes === undefined) encodeFields(fields, writer);
  else encodeLifetimes(lifetimes, writer);
  writer.varint(updates.length);
  for (const update of updates) update.encode(writer, changedAt);
}

/** Throws MalformedError if the encoding is invalid. */
export function decodeState(reader: StateReader): TypedState {
  const { lives, changedAt, expiry, hasLifetimes } = readHead(reader);
  const lifetimes = hasLifetimes ? decodeLifetimes(reader) : undefined;
  const contents = lifetimes
    ? latestContents(lifetimes, changedAt)
    : { fields: decodeFields(reader), expiry };
  const { fields } = contents;
  if (fields.some(exists) !== lives) throw reader.malformed("state's live flag doesn't match its fields");
  const { isFirst, setAt, expiresAt } = contents.expiry;
  if (isFirst !== expiry.isFirst || setAt !== expiry.setAt || expiresAt !== expiry.expiresAt)
    throw reader.malformed("state's expiry doesn't match its lifetimes");
  const updates = reader.list(compareUpdates, () => KnownUpdate.decode(reader, changedAt));
  if (updates.length > updatesMax) throw reader.malformed(`state has too many updates: ${updates.length}`);
  return lifetimes
    ? { fields, changedAt, expiry, updates, lifetimes }
    : { fields, changedAt, expiry, updates };
}

/** Like `deathOfState`, but decodes only the header of an encoded state. Throws MalformedError. */
export function deathOfEncodedState(reader: Pick<ByteReader, 'varint'>): Death | undefined {
  return deathOfHead(readHead(reader));
}

interface Head extends Pick<TypedState, 'changedAt' | 'expiry'> {
  readonly lives: boolean;
}

function readHead(reader: Pick<ByteReader, 'varint'>): Head & { readonly hasLifetimes: boolean } {
  const flags = reader.varint();
  if (flags >= 2 * flagLifetimes) throw new MalformedError(`unknown state flags ${flags}`);
  const changedAt = reader.varint();
  const setAt = reader.varint();
  const expiresAt = flags & flagExpires ? reader.varint() : undefined;
  const expiry = { isFirst: (flags & flagFirst) !== 0, setAt, expiresAt };
  return { lives: (flags & flagLives) !== 0, changedAt, expiry, hasLifetimes: (flags & flagLifetimes) !== 0 };
}

function deathOfHead({ lives, changedAt, expiry: { setAt, expiresAt } }: Head): Death | undefined {
  if (!lives)
    return { deadSinceMicros: changedAt, writtenAtMicros: changedAt, expiresAtMicros: 0, ttlMicros: 0 };
  if (expiresAt === undefined) return undefined;
  return {
    deadSinceMicros: expiresAt,
    writtenAtMicros: changedAt,
    expiresAtMicros: expiresAt,
    ttlMicros: Math.max(0, expiresAt - setAt),
  };
}
