/**
 * Turns the options of `kindred access` into complete identities and quotas. The API replaces them as a whole, so settings that the
 * command line doesn't mention are copied from the current ones.
 */

import type { BucketQuota, Identity, Quota } from '../gen/kindred/v1/access.ts';

/** For each limit, `undefined` keeps the current value and 0 removes it. */
export interface QuotaOptions {
  readonly operationsPerSecond?: number;
  readonly bytesPerSecond?: number;
  readonly storedBytes?: number;
}

/** An empty list keeps the current one. */
export interface IdentityOptions extends QuotaOptions {
  readonly role: readonly string[];
  readonly certificate: readonly string[];
  readonly clearRoles?: boolean;
  readonly clearCertificates?: boolean;
}

/** Without any option, the identity loses all its settings. Existing scripts revoke access that way. */
export function updatedIdentity(
  name: string,
  current: Identity | undefined,
  options: IdentityOptions,
): Identity {
  const { role, certificate, clearRoles = false, clearCertificates = false } = options;
  const setsRoles = clearRoles || role.length > 0;
  const setsCertificates = clearCertificates || certificate.length > 0;
  const kept = setsRoles || setsCertificates || setsLimit(options) ? current : undefined;
  return {
    name,
    roles: [...(setsRoles ? role : (kept?.roles ?? []))],
    certificates: [...(setsCertificates ? certificate : (kept?.certificates ?? []))],
    quota: updatedQuota(kept?.quota, options),
  };
}

/** Without any option, the bucket loses all its limits. */
export function updatedBucketQuota(
  bucket: string,
  current: BucketQuota | undefined,
  options: QuotaOptions,
): BucketQuota {
  const kept = setsLimit(options) ? current : undefined;
  return {
    bucket,
    quota: updatedQuota(kept?.quota, options),
    storedBytes: options.storedBytes ?? kept?.storedBytes ?? 0,
  };
}

function setsLimit({ operationsPerSecond, bytesPerSecond, storedBytes }: QuotaOptions): boolean {
  return (operationsPerSecond ?? bytesPerSecond ?? storedBytes) !== undefined;
}

function updatedQuota(current: Quota | undefined, options: QuotaOptions): Quota | undefined {
  const {
    operationsPerSecond = current?.operationsPerSecond ?? 0,
    bytesPerSecond = current?.bytesPerSecond ?? 0,
  } = options;
  return operationsPerSecond + bytesPerSecond === 0 ? undefined : { operationsPerSecond, bytesPerSecond };
}
