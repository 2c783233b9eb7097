/** The access policy. It is part of the cluster map, so changes reach every node at run time. */

import type { Verb } from '../permission.ts';

/** In `report` mode, nodes allow every request and report those that `enforce` would reject. */
export type AccessMode = 'open' | 'report' | 'enforce';

export interface Grant {
  readonly verbs: readonly Verb[];
  /** The bucket name, or `*` for all buckets. A grant with `*` and no key prefix also covers cluster-wide operations. */
  readonly bucket: string;
  /** The key prefix, with one character per byte. An empty prefix matches all keys. */
  readonly prefix: string;
}

export interface Role {
  readonly name: string;
  readonly grants: readonly Grant[];
}

export interface Identity {
  readonly name: string;
  /** The names of existing roles. */
  readonly roles: readonly string[];
  /** The names from other authorities that authenticate as this identity: those of certificates, and JWT subjects with `subjectPrefix`. */
  readonly certificates: readonly string[];
  readonly quota?: Quota;
}

/**
 * Marks a JWT subject among an identity's `certificates`. They share one list so that every node, client and backup keeps them,
 * even if it doesn't know what they mean.
 */
export const subjectPrefix = 'jwt:';

export function isSubject(name: string): boolean {
  return name.startsWith(subjectPrefix);
}

/** Cluster-wide limits per second. A missing field means no limit. */
export interface Quota {
  readonly operations?: number;
  /** The limit on the bytes of keys and values that are read and written. */
  readonly bytes?: number;
}

/** A bucket's limits, which all callers share. */
export interface BucketQuota {
  readonly bucket: string;
  readonly quota: Quota;
  /** The approximate storage limit. Each key counts once, regardless of its number of replicas. */
  readonly storedBytes?: number;
}

export interface AccessToken {
  /** 12 hexadecimal digits. */
  readonly id: string;
  readonly identity: string;
  /** The hex SHA-256 of the whole token. The token's secret has 256 random bits, so no salt is needed. */
  readonly hash: string;
  /** In Unix microseconds. */
  readonly createdAt: number;
  readonly expiresAt?: number;
}

/** The field names are stored and must not change. */
export interface AccessPolicy {
  readonly mode: AccessMode;
  /** Excludes built-in roles. All lists are sorted by name or ID. */
  readonly roles: readonly Role[];
  readonly identities: readonly Identity[];
  readonly tokens: readonly AccessToken[];
  readonly bucketQuotas?: readonly BucketQuota[];
}

/** The default policy, used until permissions are configured. */
export const openAccess: AccessPolicy = { mode: 'open', roles: [], identities: [], tokens: [] };

export const adminRole: Role = {
  name: 'admin',
  grants: [
    {
      verbs: ['read', 'write', 'delete', 'inspect', 'operate', 'administer'],
      bucket: '*',
      prefix: '',
    },
  ],
};

/** The identity of unauthenticated callers. It can be given roles like any other identity. */
export const anonymous = 'anonymous';
