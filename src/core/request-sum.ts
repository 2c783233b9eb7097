/**
 * A retry must match the checksum of the request that first used its ID. The checksum covers the expiry option too, but a record
 * may hold one that doesn't.
 */
export interface RequestSum {
  /** The 32-bit checksum to store. */
  readonly body: number;
  /** The checksum that an attempt has if it was stored without the expiry option. */
  readonly otherBody?: number | undefined;
}

export function matchesSum(stored: number, { body, otherBody }: Partial<RequestSum>): boolean {
  return stored === body || stored === otherBody;
}
