/** A caller's permissions. Each check uses the current policy, because the policy can change during a call. */

import type { AccessMode, AccessPolicy, Grant } from '../../core/cluster-map/access-policy.ts';
import type { Failure } from '../../core/failure.ts';
import type { Target, Verb } from '../../core/permission.ts';
import type { Caller } from '../../tls/core/caller.ts';

export interface PresentedCredentials {
  /** The `authorization` header. */
  readonly authorization: string | undefined;
  /** The subject of the verified client certificate. */
  readonly certificate: Caller | undefined;
  /** The remote address. */
  readonly address: string | undefined;
}

export interface CallerRights {
  /** True if `objection` would return `undefined`. Reading this property doesn't report a violation. */
  readonly isAuthenticated: boolean;
  /** Returns a failure if the caller can be rejected without even reading its request. */
  objection(): Failure | undefined;
  /**
   * Returns the reason to deny the action, if any. A long-running call invokes this method repeatedly with the same `reported` set,
   * so that each violation is reported only once in `report` mode.
   */
  rejection(verb: Verb | 'any', target: Target, reported?: Set<string>): Failure | undefined;
  /** Like `rejection`, but doesn't report violations. */
  allows(verb: Verb | 'any', target: Target): boolean;
  /** Like `allows`, but also returns false in `report` mode if the caller lacks the permission. */
  holds(verb: Verb | 'any', target: Target): boolean;
  /**
   * Starts an operation in the bucket, or returns a failure if a quota is exhausted. Each key counts as one operation. For the renewal
   * of a lease, pass its size as `lease`. It then fails only if renewals alone exceed the quota. For a release, see `Quotas.mayRelease`.
   */
  begin(bucket: string, keys?: number, lease?: number | 'release'): Failure | undefined;
  /** Returns how long to wait until the byte quotas allow more bytes, or 0 if they do now. */
  byteWaitMs(bucket: string): number;
  /** True if the cluster has an access policy. Otherwise, nothing is rejected, and no bytes must be counted for quotas. */
  readonly isCounted: boolean;
  /** Charges the bytes of an operation's keys and values to the quotas. */
  moved(bucket: string, bytes: number): void;
  /** Returns the quotas for long work in the bucket, which still apply after the caller's token has expired. Undefined if it is exempt. */
  account?(bucket: string): QuotaAccount | undefined;
  /** Returns true if the caller could still change permissions under the policy `next`. */
  keepsAdministering(next: AccessPolicy): boolean;
  describe(): CallerDescription;
  /** Returns the grants that determine the result of `allows`. */
  grants(): readonly Grant[];
}

export interface QuotaAccount {
  /** Returns what this node admits per second. A rate is infinite if no quota limits it. */
  rates(): QuotaRates;
  /** Returns how long it takes until the quotas have more than `spareSeconds` of their rates left, or 0 if they do now. */
  waitMs(spareSeconds: number): number;
  charge(operations: number, bytes: number): void;
}

export interface QuotaRates {
  readonly operations: number;
  readonly bytes: number;
}

export interface CallerDescription {
  /** Empty if the caller isn't authenticated. */
  readonly identity: string;
  readonly roles: readonly string[];
  readonly mode: AccessMode;
  /** The reason that authentication failed, or empty if it succeeded. */
  readonly problem: string;
}
