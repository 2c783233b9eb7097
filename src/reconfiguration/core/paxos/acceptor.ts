/** The Paxos acceptor, with one instance per map version. The caller must persist the new state before it sends a vote. */

/** A serialized map and the ballot under which it was accepted. */
export interface AcceptedMap {
  readonly ballot: number;
  readonly map: string;
}

export interface AcceptorState {
  /** The map version being voted on. */
  readonly number: number;
  /** The highest promised ballot, or 0 if there is none. */
  readonly promised: number;
  readonly accepted: AcceptedMap | undefined;
}

export interface Vote {
  readonly granted: boolean;
  /** The same object as the input state if nothing changed. */
  readonly state: AcceptorState;
}

export function votesOn(number: number, votes: readonly AcceptorState[]): AcceptorState {
  return votes.find((state) => state.number === number) ?? { number, promised: 0, accepted: undefined };
}

/**
 * Adds `state` to the votes, replacing any earlier vote for the same map version. Discards the votes for versions up to and
 * including `present`, the current map version.
 */
export function withVote(
  votes: readonly AcceptorState[],
  state: AcceptorState,
  present: number,
): readonly AcceptorState[] {
  return [...votes.filter(({ number }) => number > present && number !== state.number), state].sort(
    (a, b) => a.number - b.number,
  );
}

/** Handles a Paxos prepare request, which asks the acceptor to promise to reject all lower ballots. */
export function prepare(state: AcceptorState, ballot: number): Vote {
  if (ballot < state.promised) return { granted: false, state };
  // Either the request is a retry, or this acceptor is also the proposer and promised the ballot before using it.
  if (ballot === state.promised) return { granted: true, state };
  return { granted: true, state: { ...state, promised: ballot } };
}

export function accept(state: AcceptorState, ballot: number, map: string): Vote {
  if (ballot < state.promised) return { granted: false, state };
  const { accepted } = state;
  if (accepted?.ballot === ballot) return { granted: accepted.map === map, state };
  return { granted: true, state: { ...state, promised: ballot, accepted: { ballot, map } } };
}

/** Encodes the votes for storage on disk. The property names must not change. */
export function encodeVotes([first, ...others]: readonly AcceptorState[]): string {
  return JSON.stringify({ ...first, ...(others.length > 0 && { others }) });
}

/** Returns `undefined` if the text is invalid. */
export function decodeVotes(text: string): readonly AcceptorState[] | undefined {
  let stored: AcceptorState & { readonly others?: readonly AcceptorState[] };
  try {
    stored = JSON.parse(text);
  } catch {
    return undefined;
  }
  const votes = [stored, ...(stored?.others ?? [])];
  if (!votes.every(isWhole)) return undefined;
  return votes.map(({ number, promised, accepted }) => ({ number, promised, accepted }));
}

function isWhole(state: AcceptorState): boolean {
  return (
    Number.isSafeInteger(state?.number) &&
    Number.isSafeInteger(state.promised) &&
    (state.accepted === undefined ||
      (Number.isSafeInteger(state.accepted?.ballot) && typeof state.accepted.map === 'string'))
  );
}
