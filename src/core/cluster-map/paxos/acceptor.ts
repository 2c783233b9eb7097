/**
 * The voting side of Paxos. Each number of a map has its own votes. The caller stores the state after a vote before anybody
 * learns of the vote.
 */

/** A map that was accepted, as text, and the ballot under which that happened. */
export interface AcceptedMap {
  readonly ballot: number;
  readonly map: string;
}

export interface AcceptorState {
  /** The number of the map that is voted on. */
  readonly number: number;
  /** No smaller ballot gets a vote. 0: none has been promised. */
  readonly promised: number;
  readonly accepted: AcceptedMap | undefined;
}

export interface Vote {
  readonly granted: boolean;
  /** The same object as before if nothing has changed. */
  readonly state: AcceptorState;
}

/** The votes on the map with this number. */
export function votesOn(number: number, votes: readonly AcceptorState[]): AcceptorState {
  return votes.find((state) => state.number === number) ?? { number, promised: 0, accepted: undefined };
}

/**
 * All votes after a new one. `present`: the number of the map in use. Votes on that map or earlier ones do not matter any more.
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

/** Asks for the promise to accept nothing under a smaller ballot. */
export function prepare(state: AcceptorState, ballot: number): Vote {
  if (ballot < state.promised) return { granted: false, state };
  // Either the same question again, or the proposer's own ballot, which it promised to itself before it used it.
  if (ballot === state.promised) return { granted: true, state };
  return { granted: true, state: { ...state, promised: ballot } };
}

export function accept(state: AcceptorState, ballot: number, map: string): Vote {
  if (ballot < state.promised) return { granted: false, state };
  const { accepted } = state;
  if (accepted?.ballot === ballot) return { granted: accepted.map === map, state };
  return { granted: true, state: { ...state, promised: ballot, accepted: { ballot, map } } };
}

/** These names may not change: the text is stored. Earlier releases read the first votes, and know no others. */
export function encodeVotes([first, ...others]: readonly AcceptorState[]): string {
  return JSON.stringify({ ...first, ...(others.length > 0 && { others }) });
}

/** `undefined`: the text holds no votes. */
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
