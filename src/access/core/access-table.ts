/** An access policy, indexed for looking up identities and their permissions. */

import {
  type AccessMode,
  type AccessPolicy,
  type AccessToken,
  adminRole,
  isSubject,
  type Quota,
  subjectPrefix,
} from '../../core/cluster-map/access-policy.ts';
import type { Caller } from '../../tls/core/caller.ts';
import { Rights } from './rights.ts';

export class AccessTable {
  readonly mode: AccessMode;
  readonly #clusterId: string;
  readonly #rights = new Map<string, Rights>();
  readonly #roles = new Map<string, readonly string[]>();
  /** Maps certificate names and JWT subjects to identities. */
  readonly #bearers = new Map<string, string>();
  readonly #tokens: ReadonlyMap<string, AccessToken>;
  readonly #quotas = new Map<string, Quota>();
  readonly #bucketQuotas: ReadonlyMap<string, Quota>;

  constructor({ mode, roles, identities, tokens, bucketQuotas = [] }: AccessPolicy, clusterId: string) {
    this.mode = mode;
    this.#clusterId = clusterId;
    const grants = new Map([adminRole, ...roles].map((role) => [role.name, role.grants]));
    for (const identity of identities) {
      this.#roles.set(identity.name, identity.roles);
      this.#rights.set(identity.name, new Rights(identity.roles.flatMap((role) => grants.get(role) ?? [])));
      if (identity.quota !== undefined) this.#quotas.set(identity.name, identity.quota);
      for (const name of identity.certificates) this.#bearers.set(name, identity.name);
    }
    this.#tokens = new Map(tokens.map((token) => [token.id, token]));
    this.#bucketQuotas = new Map(bucketQuotas.map(({ bucket, quota }) => [bucket, quota]));
  }

  /** Returns undefined if the identity doesn't exist. */
  rightsOf(identity: string): Rights | undefined {
    return this.#rights.get(identity);
  }

  rolesOf(identity: string): readonly string[] {
    return this.#roles.get(identity) ?? [];
  }

  token(id: string): AccessToken | undefined {
    return this.#tokens.get(id);
  }

  quotaOf(identity: string): Quota | undefined {
    return this.#quotas.get(identity);
  }

  quotaOfBucket(bucket: string): Quota | undefined {
    return this.#bucketQuotas.get(bucket);
  }

  /** Returns the identity that lists a provider's account. Equal names prove nothing, because the provider chooses its own. */
  identityOfSubject(subject: string): string | undefined {
    return this.#bearers.get(subjectPrefix + subject);
  }

  /**
   * Returns the identity that a certificate authenticates as. A node's certificate authenticates as an identity only if that
   * identity explicitly lists one of the certificate's names.
   */
  bearerOf({ commonName, names, bearer }: Caller): string | undefined {
    for (const name of [...names.uris, ...names.dns, commonName]) {
      const identity = isSubject(name) ? undefined : this.#bearers.get(name);
      if (identity !== undefined) return identity;
    }
    // Check the cluster ID, because another cluster may use the same CA.
    if (bearer?.kind !== 'client' || bearer.cluster !== this.#clusterId) return undefined;
    return this.#rights.has(bearer.name) ? bearer.name : undefined;
  }
}
