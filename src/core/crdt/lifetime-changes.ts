/** Applies updates, touches and deletions to the lifetimes of a CRDT (lifetimes.ts). */

import { isAboutToExpire } from '../causality/touch-margin.ts';
import type { HasSeen, Write } from './data-type.ts';
import { hasEndedLifetime } from './ended-lifetime.ts';
import { addsNothing, changeFields, clearFields, exists, type Fields, undoFields } from './fields.ts';
import {
  compareLifetimes,
  ended,
  endOf,
  type Lifetime,
  type Lifetimes,
  type NamedLifetime,
} from './lifetimes.ts';
import { type MayForget, rowStartOf, withoutEndedRows } from './removed-counters.ts';
import { isLiveState, laterExpiry, type StateExpiry } from './state-expiry.ts';
import type { Update } from './update.ts';

export interface LifetimeRules {
  /** True if the state includes the records of a quorum, so that it has every successful touch. */
  readonly hasQuorum: boolean;
  readonly mayForget: MayForget;
}

/** Returns true if an update may join the lifetime. */
export function isOpen(lifetime: Lifetime): boolean {
  return lifetime.name === undefined ? !hasEndedLifetime(lifetime) : lifetime.endedAt === 0;
}

/** An update joins a live lifetime, or starts one. Its removals apply to all live lifetimes, and it gives them one expiry. */
export function updateLifetimes(
  lifetimes: Lifetimes,
  update: Update,
  write: Write,
  nowMicros: number,
  { hasQuorum, mayForget }: LifetimeRules,
): Lifetimes {
  const isLive = (lifetime: Lifetime): boolean => isLiveState(lifetime, nowMicros);
  // An imminent expiry is final, as it is for a touch. It must not end a later lifetime either, if this clock is behind.
  const isLasting = (lifetime: Lifetime): boolean =>
    isLive(lifetime) && !isAboutToExpire(lifetime.expiry, nowMicros);
  const live = lifetimes.filter(isLive);
  const lasting = live.filter(isLasting);
  const shared = update.setsExpiry ? touchOf(lifetimes, update, write) : sharedExpiry(lasting);
  const joined =
    lasting.find(isOpen) ?? (update.setsExpiry || shared === undefined ? live.find(isOpen) : undefined);
  const creates = update.setsExpiry ? update.changes.length > 0 : !update.changes.every(addsNothing);
  const first = { isFirst: true, setAt: nowMicros, expiresAt: update.expiresAt };
  const started: NamedLifetime | undefined =
    joined === undefined && creates
      ? { name: write.dot, fields: [], expiry: shared ?? first, endedAt: 0, isReclaimed: false }
      : undefined;
  const expiry = started?.expiry ?? shared;

  const updated = (lifetime: Lifetime): Lifetime => {
    if (lifetime === joined || lifetime === started) {
      const writing = { ...write, rowStart: rowStartOf(lifetime.fields, write.dot) };
      return withFields(lifetime, changeFields(lifetime.fields, update.changes, writing), write.writtenAt);
    }
    if (isLive(lifetime)) {
      const fields = update.changes.reduce((all, one) => undoFields(all, one, write), lifetime.fields);
      return withFields(lifetime, fields, write.writtenAt);
    }
    if (!hasQuorum || endOf(lifetime) > nowMicros) return lifetime;
    const cleared = withFields(
      lifetime,
      clearFields(lifetime.fields, [], () => true),
      write.writtenAt,
    );
    return cleared.name === undefined ? cleared : { ...cleared, isReclaimed: false };
  };
  const all = started === undefined ? lifetimes : [...lifetimes, started].sort(compareLifetimes);
  return all.flatMap((lifetime) => {
    let next = updated(lifetime);
    if (expiry !== undefined && update.setsExpiry && isLive(lifetime)) next = { ...next, expiry };
    else if (expiry !== undefined && isLasting(lifetime)) next = withExpiry(next, expiry);
    return tidied(next, mayForget);
  });
}

/**
 * Removes the changes that the client has seen, and ends the lifetime. The changes that remain keep their expiry until the next
 * update. `seenAt` is the timestamp of the latest change that the client has seen.
 */
export function deleteLifetime(
  lifetime: NamedLifetime,
  hasSeen: HasSeen,
  seenAt: number | undefined,
): Lifetime | readonly [] {
  if (!hasSeen(lifetime.name)) return lifetime;
  const fields = clearFields(lifetime.fields, [], hasSeen);
  return tidied(ended({ ...lifetime, fields, isReclaimed: false }, seenAt), () => false);
}

export function withFields(lifetime: Lifetime, fields: Fields, writtenAt: number): Lifetime {
  if (fields === lifetime.fields) return lifetime;
  if (lifetime.name !== undefined) return { ...lifetime, fields };
  return { ...lifetime, fields, changedAt: Math.max(lifetime.changedAt, writtenAt) };
}

/** Ends a lifetime that has lost its last field, and drops it once it has no rows left either. */
function tidied(lifetime: Lifetime, mayForget: MayForget): Lifetime | readonly [] {
  if (lifetime.name === undefined || lifetime.isReclaimed) return lifetime;
  const next = lifetime.fields.some(exists) ? lifetime : ended(lifetime);
  if (next.endedAt === 0) return next;
  const fields = withoutEndedRows(next.fields, mayForget);
  return fields.length === 0 ? [] : withFields(next, fields, 0);
}

function touchOf(lifetimes: Lifetimes, { expiresAt }: Update, { writtenAt }: Write): StateExpiry {
  const setAt = lifetimes.reduce((latest, { expiry }) => Math.max(latest, expiry.setAt + 1), writtenAt);
  return { isFirst: false, setAt, expiresAt };
}

/** Returns the latest touch, or else the expiry of the oldest lifetime. An expiry that has ended with its lifetime doesn't count. */
function sharedExpiry(lifetimes: Lifetimes): StateExpiry | undefined {
  let shared: StateExpiry | undefined;
  for (const lifetime of lifetimes) {
    const { name, expiry } = lifetime;
    if (isOpen(lifetime) || (name !== undefined && !expiry.isFirst && expiry.setAt > lifetime.endedAt))
      shared = laterExpiry(shared ?? expiry, expiry);
  }
  return shared;
}

/** The copy of the expiry wins a merge with the lifetime's own, but it doesn't use the current time, so it loses to a concurrent touch. */
function withExpiry(lifetime: Lifetime, expiry: StateExpiry): Lifetime {
  const own = lifetime.expiry;
  if (own.expiresAt === expiry.expiresAt) return lifetime;
  if (laterExpiry(own, expiry) === expiry) return { ...lifetime, expiry };
  const setAt = Math.max(own.setAt, expiry.setAt) + 1;
  return { ...lifetime, expiry: { isFirst: false, setAt, expiresAt: expiry.expiresAt } };
}
