/** The reason that an operator's request to change the cluster map failed. */
export interface Rejection {
  readonly kind: 'rejected';
  /**
   * The cause of the rejection.
   * - `request`: the request is invalid.
   * - `state`: the request conflicts with the cluster's current state.
   * - `unreachable`: too few members responded, so a retry may succeed.
   */
  readonly cause: 'request' | 'state' | 'unreachable';
  /** A human-readable sentence that explains the problem and the remedy. */
  readonly reason: string;
  /** Set if the outcome is unknown, so the change may still take effect. */
  readonly mayFollow?: true;
}

export function rejected(cause: Rejection['cause'], reason: string): Rejection {
  return { kind: 'rejected', cause, reason };
}

/** Thrown to reject a plan. `planChange` catches this error and returns its `rejection`. */
export class PlanRejected extends Error {
  readonly rejection: Rejection;

  constructor(reason: string, cause: Rejection['cause'] = 'request') {
    super(reason);
    this.rejection = rejected(cause, reason);
  }
}
