/**
 * Turns the options of `kindred access` into complete identities and quotas. The API replaces an identity or a quota as a whole, so
 * any setting that the command line omits is copied from the current state.
 */

import { isSubject, subjectPrefix } from '../core/cluster-map/access-policy.ts';
import type { BucketQuota, Identity, Quota } from '../gen/kindred/v1/access.ts';
import { UsageError } from '../toolkit/output/terminal.ts';

/** For each limit, `undefined` keeps the current value and 0 removes it. */
export interface QuotaOptions {
  readonly operationsPerSecond?: number;
  readonly bytesPerSecond?: number;
  readonly storedBytes?: number;
}

/** An empty list leaves the current roles, certificates or subjects unchanged. */
export interface IdentityOptions extends QuotaOptions {
  readonly role: readonly string[];
  readonly certificate: readonly string[];
  readonly subject: readonly string[];
  readonly clearRoles?: boolean;
  readonly clearCertificates?: boolean;
  readonly clearSubjects?: boolean;
}

/** Throws UsageError. */
export function updatedIdentity(
  name: string,
  current: Identity | undefined,
  options: IdentityOptions,
): Identity {
  const { role, certificate, subject, clearRoles, clearCertificates, clearSubjects } = options;
  const setsList =
    [...role, ...certificate, ...subject].length > 0 || clearRoles || clearCertificates || clearSubjects;
  // A script that expects this command to revoke access must not succeed.
  if (!setsList && !setsLimit(options) && (current?.roles.length ?? 0) > 0)
    throw new UsageError(
      `identity ${name} exists, and no option says what to change. To revoke its access, add --clear-roles or --delete`,
    );
  const list = (given: readonly string[], isCleared: boolean | undefined, kept: string[]): string[] =>
    isCleared === true || given.length > 0 ? [...given] : kept;
  const names = current?.certificates ?? [];
  const certificates = names.filter((one) => !isSubject(one));
  const subjects = subject.map((one) => subjectPrefix + one);
  return {
    name,
    roles: list(role, clearRoles, current?.roles ?? []),
    certificates: [
      ...new Set([
        ...list(certificate, clearCertificates, certificates),
        ...list(subjects, clearSubjects, names.filter(isSubject)),
      ]),
    ],
    quota: updatedQuota(current?.quota, options),
  };
}

/** Throws UsageError. */
export function updatedBucketQuota(
  bucket: string,
  current: BucketQuota | undefined,
  options: QuotaOptions,
): BucketQuota {
  if (!setsLimit(options))
    throw new UsageError(
      'specify --operations-per-second, --bytes-per-second or --stored-bytes. The value 0 removes a limit',
    );
  return {
    bucket,
    quota: updatedQuota(current?.quota, options),
    storedBytes: options.storedBytes ?? current?.storedBytes ?? 0,
  };
}

/** Separates an identity's certificate names from its JWT subjects. */
export function namesOf({ certificates }: Identity): Readonly<Record<'certificates' | 'subjects', string[]>> {
  return {
    certificates: certificates.filter((name) => !isSubject(name)),
    subjects: certificates.filter(isSubject).map((name) => name.slice(subjectPrefix.length)),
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
