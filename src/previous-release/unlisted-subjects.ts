/** Release 0.8.0 matches a JWT to the identity with the same name. An upgraded node would reject every client that relies on that. */

import { ConfigError } from '../config/config-error.ts';
import { type AccessPolicy, anonymous, isSubject, subjectPrefix } from '../core/cluster-map/access-policy.ts';

/**
 * Call this if a node accepts JWTs and can still be rolled back. Throws ConfigError if no JWT would be accepted, or if an identity
 * can only have used JWTs, and lists no subject.
 */
export function requireSubjects(policy: AccessPolicy | undefined, acceptsCertificates: boolean): void {
  if (policy?.mode !== 'enforce') return;
  const unlisted = policy.identities.filter(({ certificates }) => !certificates.some(isSubject));
  const holders = new Set([anonymous, ...policy.tokens.map(({ identity }) => identity)]);
  const stranded = acceptsCertificates
    ? []
    : unlisted.filter(({ name, roles }) => roles.length > 0 && !holders.has(name)).map(({ name }) => name);
  const isAnyListed = unlisted.length < policy.identities.length;
  if (isAnyListed && stranded.length === 0) return;
  const problem = isAnyListed ? `nothing would authenticate ${stranded.join(', ')}` : 'no identity lists one';
  throw new ConfigError([
    `access.jwt: a token now matches only an identity that lists its subject, and ${problem}. Start this node with release ` +
      `0.8.0, and run "kindred access identity NAME --certificate ${subjectPrefix}NAME" for each identity that uses JWTs, repeating ` +
      'its other --certificate options. Delete the identities that are no longer used. If no client uses JWTs, remove access.jwt instead',
  ]);
}
