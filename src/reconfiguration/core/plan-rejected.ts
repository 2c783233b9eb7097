/** `reason` is a human-readable sentence that explains the problem and the remedy. */
export interface PlanRejection {
  readonly kind: 'refused';
  readonly cause: 'request' | 'state';
  readonly reason: string;
}

/** Thrown to reject a plan. `planChange` catches this error and returns its `refusal`. */
export class PlanRejected extends Error {
  readonly refusal: PlanRejection;
  constructor(reason: string, cause: PlanRejection['cause'] = 'request') {
    super(reason);
    this.refusal = { kind: 'refused', cause, reason };
  }
}
