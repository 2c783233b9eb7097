/**
 * Turns the options of `kindred access` into complete identities and quotas. The API replaces an identity or a quota as a whole, so
 * any setting that the command line omits is copied from the current state.
 */

import type { BucketQuota, Identity, Quota } from '../gen/kindred/v1/access.ts';

/** For each limit, `undefined` keeps the current value and 0 removes it. */
export interface QuotaOptions {
  readonly operationsPerSecond?: number;
  readonly bytesPerSecond?: number;
  readonly storedBytes?: number;
}

/** An empty list leaves the current roles or certificates unchanged. */
export interface IdentityOptions extends QuotaOptions {
  readonly role: readonly string[];
  readonly certificate: readonly string[];
  readonly clearRoles?: boolean;
  readonly clearCertificates?: boolean;
}

/** Applies the options to an identity. With no options, clears all its settings. Existing scripts rely on this to revoke access. */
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

/** Applies the options to a bucket's quota. With no options, removes all its limits. */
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
