/** Restores a backup's roles, identities and quotas, unless the cluster has access rules of its own. See also restore-protection.ts. */

import {
  AccessChange,
  AccessMode,
  AccessServiceDefinition,
  type BucketQuota,
  GetAccessResponse,
} from '../gen/kindred/v1/access.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure } from '../toolkit/client/failure.ts';
import type { BackupHeader } from './backup-folder.ts';

export type RestoredAccess =
  /** `withheld` lists the quotas of the incomplete buckets. */
  | {
      readonly kind: 'restored';
      readonly changes: readonly AccessChange[];
      readonly withheld: readonly BucketQuota[];
    }
  /** `missing` lists the changes that the cluster hasn't confirmed. */
  | { readonly kind: 'failed'; readonly missing: readonly AccessChange[]; readonly failure: CallFailure }
  /** The cluster has everything that is in the backup. */
  | { readonly kind: 'present' }
  /** The cluster lacks something from the backup, but it has roles or identities of its own. */
  | { readonly kind: 'kept'; readonly missing: readonly AccessChange[] }
  | { readonly kind: 'denied' };

/** The changes that create a policy, keyed by what each one creates. */
export type NamedChanges = ReadonlyMap<string, AccessChange>;

/** The maximum number of changes in one ChangeAccess request. */
export const accessChangesMax = 1_000;

/**
 * Adds what the cluster lacks, and never replaces anything. Call this after importing the records, which a quota could reject or
 * throttle. For the same reason, the `incomplete` buckets don't get their quotas. `isNew` is true if the cluster is known to have no
 * rules of its own.
 */
export async function restoreAccess(
  client: ClusterClient,
  { access }: BackupHeader,
  incomplete: readonly string[],
  { isNew, quotasOnly }: { readonly isNew: boolean; readonly quotasOnly: boolean },
): Promise<RestoredAccess> {
  const backedUp = GetAccessResponse.fromJSON(access ?? {});
  const saved = changesOf(quotasOnly ? { ...backedUp, roles: [], identities: [] } : backedUp);
  if (saved.size === 0) return { kind: 'present' };
  let unconfirmed: readonly AccessChange[] = [...saved.values()];
  try {
    const policy = await client.query(AccessServiceDefinition, 'getAccess', {});
    const present = changesOf(policy);
    const missing = [...saved].filter(([name]) => !present.has(name)).map(([, change]) => change);
    if (missing.length === 0) return { kind: 'present' };
    if (!isNew && hasOwnRules(policy, rulesOf(backedUp))) return { kind: 'kept', missing };
    const withheld: BucketQuota[] = [];
    const changes: AccessChange[] = [];
    for (const { change } of missing) {
      if (change?.$case === 'bucketQuota' && incomplete.includes(change.value.bucket))
        withheld.push(change.value);
      else changes.push({ change });
    }
    for (let from = 0; from < changes.length; from += accessChangesMax) {
      unconfirmed = changes.slice(from);
      const request = { changes: unconfirmed.slice(0, accessChangesMax) };
      await client.write((node) => node.call(AccessServiceDefinition, 'changeAccess', request));
    }
    return { kind: 'restored', changes, withheld };
  } catch (error) {
    if (!(error instanceof CallFailure)) throw error;
    if (error.code === 'PERMISSION_DENIED') return { kind: 'denied' };
    return { kind: 'failed', missing: unconfirmed, failure: error };
  }
}

/**
 * Returns false if the cluster has no roles or identities, or if an unfinished restore of this backup left them. Each request is
 * atomic, so such a restore leaves the first of the `saved` rules in whole requests. Any other subset means that an operator has
 * deleted rules, and those must not come back.
 */
function hasOwnRules(policy: GetAccessResponse, saved: NamedChanges): boolean {
  const present = rulesOf(policy);
  if (present.size === 0) return false;
  const rules = [...saved];
  const restored = rules.filter(([name]) => present.has(name)).length;
  const isPrefix = rules
    .slice(0, restored)
    .every(([name, rule]) => textOf(present.get(name)) === textOf(rule));
  if (restored === 0 || !isPrefix) return true;
  if (restored < saved.size && restored % accessChangesMax !== 0) return true;
  // If the cluster is already in use, an operator may have removed what is missing.
  return (
    present.size > restored || policy.tokens.length > 0 || policy.mode === AccessMode.ACCESS_MODE_ENFORCE
  );
}

export function textOf(rule: AccessChange | undefined): string {
  return JSON.stringify(AccessChange.toJSON(rule ?? { change: undefined }));
}

/** Returns the changes that create a backup's roles, identities and quotas, or `undefined` if it couldn't read them. */
export function savedAccess({ access }: BackupHeader): AccessChange[] | undefined {
  return access ? [...changesOf(GetAccessResponse.fromJSON(access)).values()] : undefined;
}

/** Roles precede the identities that have them. */
export function rulesOf({ roles, identities }: GetAccessResponse): NamedChanges {
  const rules = new Map<string, AccessChange>();
  for (const value of roles)
    if (value.name !== 'admin') rules.set(`role ${value.name}`, { change: { $case: 'role', value } });
  for (const value of identities)
    rules.set(`identity ${value.name}`, { change: { $case: 'identity', value } });
  return rules;
}

function changesOf(policy: GetAccessResponse): NamedChanges {
  const changes = new Map(rulesOf(policy));
  for (const value of policy.bucketQuotas)
    changes.set(`quota ${value.bucket}`, { change: { $case: 'bucketQuota', value } });
  return changes;
}
