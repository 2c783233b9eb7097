/** Release 0.8.0 matches a JWT to the identity with the same name. An upgraded node would reject every client that relies on that. */

import { ConfigError } from '../config/config-error.ts';
import { type AccessPolicy, isSubject, subjectPrefix } from '../core/cluster-map/access-policy.ts';

/** Call this if a node accepts JWTs and can still be rolled back. Throws ConfigError if no JWT would be accepted. */
export function requireSubjects(policy: AccessPolicy | undefined): void {
  if (
    policy?.mode !== 'enforce' ||
    policy.identities.some(({ certificates }) => certificates.some(isSubject))
  )
    return;
  throw new ConfigError([
    'access.jwt: a token now matches only an identity that lists its subject, and no identity lists one. Start this node with release ' +
      `0.8.0, and run "kindred access identity NAME --certificate ${subjectPrefix}NAME" for each identity that uses JWTs, repeating ` +
      'its other --certificate options. If no client uses JWTs, remove access.jwt instead',
  ]);
}
