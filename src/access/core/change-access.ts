/** Validates and applies changes to an access policy. Changes are idempotent, so they are safe to retry. */

import {
  type AccessMode,
  type AccessPolicy,
  type AccessToken,
  adminRole,
  type BucketQuota,
  type Grant,
  type Identity,
  openAccess,
  type Role,
} from '../../core/cluster-map/access-policy.ts';
import { isBucketName } from '../../core/layout/record-key.ts';

export type AccessChange =
  | { readonly kind: 'mode'; readonly mode: AccessMode }
  | { readonly kind: 'role'; readonly role: Role }
  | { readonly kind: 'delete-role'; readonly name: string }
  | { readonly kind: 'identity'; readonly identity: Identity }
  | { readonly kind: 'delete-identity'; readonly name: string }
  | { readonly kind: 'token'; readonly token: AccessToken }
  | { readonly kind: 'revoke-token'; readonly id: string }
  /** Removes the expired tokens, except for the latest ones. */
  | { readonly kind: 'prune-tokens'; readonly nowMicros: number }
  /** Sets a bucket's quota, or removes it if `quota` has no limits. */
  | { readonly kind: 'bucket-quota'; readonly quota: BucketQuota };

export type ChangedAccess =
  | { readonly kind: 'changed'; readonly policy: AccessPolicy }
  /** `reason` explains how to fix the problem. `cause` is `'request'` if the change would be invalid under any policy. */
  | { readonly kind: 'rejected'; readonly cause: 'request' | 'state'; readonly reason: string };

/** The maximum length of the policy's JSON. The policy is part of the cluster map, which every node receives and stores. */
const policyLengthMax = 512 * 1024;
/** This many expired tokens are kept, so that their users learn why they are rejected. */
const expiredTokensMax = 100;
const grantsMax = 32;
const rolesMax = 16;
const certificatesMax = 16;
const prefixLengthMax = 1024;
const certificateLengthMax = 256;

/** Applies the changes atomically. */
export function changeAccess(
  before: AccessPolicy | undefined,
  changes: readonly AccessChange[],
): ChangedAccess {
  let policy = before ?? openAccess;
  for (const change of changes) {
    const changed = changeOne(policy, change);
    if (changed.kind === 'rejected') return changed;
    policy = changed.policy;
  }
  if (JSON.stringify(policy).length > policyLengthMax) {
    return rejected('state', 'too many roles, identities and tokens: delete the unused ones');
  }
  return { kind: 'changed', policy };
}

export function isTokenId(text: string): boolean {
  return /^[0-9a-f]{12}$/.test(text);
}

function changeOne(policy: AccessPolicy, change: AccessChange): ChangedAccess {
  const { roles, identities, tokens } = policy;
  switch (change.kind) {
    case 'mode':
      return changed({ ...policy, mode: change.mode });
    case 'role': {
      const problem = roleProblem(change.role);
      if (problem !== undefined) return rejected('request', problem);
      return changed({ ...policy, roles: withItem(roles, change.role, nameOf) });
    }
    case 'delete-role': {
      const { name } = change;
      if (name === adminRole.name) return rejected('request', `the built-in role ${name} cannot be deleted`);
      const holder = identities.find((identity) => identity.roles.includes(name));
      if (holder !== undefined)
        return rejected('state', `${holder.name} has the role ${name}: remove it from that identity first`);
      return changed({ ...policy, roles: roles.filter((role) => role.name !== name) });
    }
    case 'identity': {
      const problem = identityProblem(policy, change.identity);
      if (problem !== undefined) return problem;
      return changed({ ...policy, identities: withItem(identities, change.identity, nameOf) });
    }
    case 'delete-identity': {
      const { name } = change;
      return changed({
        ...policy,
        identities: identities.filter((identity) => identity.name !== name),
        tokens: tokens.filter((token) => token.identity !== name),
      });
    }
    case 'token':
      return addToken(policy, change.token);
    case 'bucket-quota': {
      const { bucket, quota, storedBytes } = change.quota;
      if (!isBucketName(bucket)) return rejected('request', `invalid bucket name "${shortened(bucket)}"`);
      const others = policy.bucketQuotas?.filter((one) => one.bucket !== bucket) ?? [];
      const isBound = [quota.operations, quota.bytes, storedBytes].some((bound) => bound !== undefined);
      const bucketQuotas = isBound ? withItem(others, change.quota, (one) => one.bucket) : others;
      return changed({ ...policy, bucketQuotas });
    }
    case 'prune-tokens': {
      const endOf = ({ expiresAt }: AccessToken): number => expiresAt ?? Number.POSITIVE_INFINITY;
      const expired = tokens.filter((token) => endOf(token) <= change.nowMicros);
      const pruned = new Set(expired.sort((a, b) => endOf(b) - endOf(a)).slice(expiredTokensMax));
      return changed({ ...policy, tokens: tokens.filter((token) => !pruned.has(token)) });
    }
    case 'revoke-token':
      return changed({ ...policy, tokens: tokens.filter(({ id }) => id !== change.id) });
  }
}

function addToken(policy: AccessPolicy, token: AccessToken): ChangedAccess {
  const { id, identity, hash } = token;
  if (!isTokenId(id))
    return rejected('request', `invalid token ID "${shortened(id)}": must be 12 hexadecimal digits`);
  if (!/^[0-9a-f]{64}$/.test(hash))
    return rejected('request', 'the token hash must be a 32-byte SHA-256 digest');
  if (policy.identities.every(({ name }) => name !== identity)) {
    const reason = `there is no identity ${shortened(identity)}: create it with "kindred access identity"`;
    return rejected('state', reason);
  }
  const known = policy.tokens.find((one) => one.id === id);
  if (known !== undefined) {
    if (known.hash === hash && known.identity === identity) return changed(policy);
    return rejected('state', `another token already has the ID ${id}: create a new token`);
  }
  return changed({ ...policy, tokens: withItem(policy.tokens, token, (one) => one.id) });
}

function roleProblem({ name, grants }: Role): string | undefined {
  if (name === adminRole.name) return `the built-in role ${name} cannot be changed: choose another name`;
  if (!/^[a-zA-Z0-9_.-]{1,64}$/.test(name))
    return `invalid role name "${shortened(name)}": must be 1 to 64 of a-z, A-Z, 0-9, _, . and -`;
  if (grants.length > grantsMax)
    return `a role can have at most ${grantsMax} grants, but this one has ${grants.length}`;
  return grants.map(grantProblem).find((problem) => problem !== undefined);
}

function grantProblem({ verbs, bucket, prefix }: Grant): string | undefined {
  if (verbs.length === 0) return 'a grant must have at least one verb';
  if (bucket !== '*' && !isBucketName(bucket))
    return `invalid bucket "${shortened(bucket)}" in a grant: must be a bucket name, or "*" for all buckets`;
  return prefix.length > prefixLengthMax ? `a prefix can have at most ${prefixLengthMax} bytes` : undefined;
}

function identityProblem(
  { roles: known, identities }: AccessPolicy,
  { name, roles, certificates }: Identity,
): ChangedAccess | undefined {
  if (!/^[!-~]{1,128}$/.test(name)) {
    const what = 'is not a valid identity name: use 1 to 128 printable ASCII characters without spaces';
    return rejected('request', `"${shortened(name)}" ${what}`);
  }
  if (roles.length > rolesMax || certificates.length > certificatesMax)
    return rejected(
      'request',
      `an identity can have at most ${rolesMax} roles and ${certificatesMax} certificates and subjects`,
    );
  if (certificates.some((text) => text === '' || text.length > certificateLengthMax))
    return rejected('request', `a certificate name must have 1 to ${certificateLengthMax} characters`);
  const missing = roles.find((role) => role !== adminRole.name && known.every((one) => one.name !== role));
  if (missing !== undefined)
    return rejected('state', `there is no role ${shortened(missing)}: create it with "kindred access role"`);
  const other = identities.find(
    (one) => one.name !== name && one.certificates.some((text) => certificates.includes(text)),
  );
  return other && rejected('state', `${other.name} already uses one of these certificate names or subjects`);
}

function nameOf({ name }: { readonly name: string }): string {
  return name;
}

/** Inserts or replaces an item, keeping the list sorted by ID so that equal policies serialize identically. */
function withItem<Item>(items: readonly Item[], item: Item, idOf: (item: Item) => string): readonly Item[] {
  const id = idOf(item);
  const found = items.findIndex((one) => idOf(one) >= id);
  const at = found < 0 ? items.length : found;
  const next = items[at];
  return items.toSpliced(at, next !== undefined && idOf(next) === id ? 1 : 0, item);
}

/** Truncates client input for use in a message. */
function shortened(text: string): string {
  return text.length <= 128 ? text : `${text.slice(0, 128)}...`;
}

function changed(policy: AccessPolicy): ChangedAccess {
  return { kind: 'changed', policy };
}

function rejected(cause: 'request' | 'state', reason: string): ChangedAccess {
  return { kind: 'rejected', cause, reason };
}
