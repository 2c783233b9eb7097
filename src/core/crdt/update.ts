import type { Change } from './fields.ts';

/** The changes of one client request, which are applied atomically. */
export interface Update {
  readonly changes: readonly Change[];
  /** The expiry, or `undefined` for none. If `setsExpiry` is false, it applies only if the update starts a lifetime. */
  readonly expiresAt: number | undefined;
  readonly setsExpiry: boolean;
  readonly requestId: Uint8Array | undefined;
  readonly fingerprint: number;
}
