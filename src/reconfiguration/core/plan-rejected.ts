/** `reason` is a human-readable sentence that explains the problem and the remedy. */
export interface PlanRejection {
  readonly kind: 'rejected';
  readonly cause: 'request' | 'state';
  readonly reason: string;
}

/** Thrown to reject a plan. `planChange` catches this error and returns its `rejection`. */
export class PlanRejected extends Error {
  readonly rejection: PlanRejection;
  constructor(reason: string, cause: PlanRejection['cause'] = 'request') {
    super(reason);
    this.rejection = { kind: 'rejected', cause, reason };
  }
}
