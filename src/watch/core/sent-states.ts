/**
 * Keeps a watch from going back in time when it switches replicas. The old replica may have sent a write that the new one lacks, so
 * the resume token summarizes what the client has received: the last state of each recently changed key, and one timestamp for all
 * other keys. If that doesn't prove that a state of the new replica is at least as new as the client's, the watch reports a gap.
 */

export interface SentState {
  /** A 32-bit hash of the record key. */
  readonly key: number;
  /** The record's checksum. */
  readonly sum: number;
  /** The hybrid timestamp of the record's latest write or touch. */
  readonly changedAt: number;
}

export interface SentStates {
  readonly recent: readonly SentState[];
  /** No state that was sent for any other key has a later timestamp. */
  readonly othersChangedAt: number;
}

export const nothingSent: SentStates = { recent: [], othersChangedAt: 0 };

/** Every message carries a token, so the summary must stay small. */
const recentMax = 64;
/** A replica replays the changes since shortly before its last anti-entropy exchange. */
const replayMarginMicros = 5_000_000;

export function mayBeOlder({ recent, othersChangedAt }: SentStates, state: SentState): boolean {
  const last = recent.find(({ key }) => key === state.key);
  if (last === undefined) return state.changedAt <= othersChangedAt;
  return state.changedAt <= last.changedAt && state.sum !== last.sum;
}

/** Adds the states of a message, and condenses those that are too old to be replayed. See `WatchMessage.knownUntil`. */
export function withSent(sent: SentStates, states: readonly SentState[], knownUntil: number): SentStates {
  const isOld = ({ changedAt }: SentState): boolean => changedAt < knownUntil - replayMarginMicros;
  if (states.length === 0 && !sent.recent.some(isOld)) return sent;
  const latest = new Map(sent.recent.map((state) => [state.key, state]));
  for (const state of states) {
    // Two keys can have the same hash.
    const before = latest.get(state.key)?.changedAt ?? 0;
    latest.set(state.key, before > state.changedAt ? { ...state, changedAt: before } : state);
  }
  const all = [...latest.values()];
  const current = all.filter((state) => !isOld(state));
  const recent = current.length > recentMax ? [] : current;
  const condensed = recent.length === 0 ? all : all.filter(isOld);
  const othersChangedAt = Math.max(sent.othersChangedAt, ...condensed.map(({ changedAt }) => changedAt));
  return { recent, othersChangedAt };
}
