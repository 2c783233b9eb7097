/**
 * Authenticates callers. A token takes precedence over a certificate, because a token is specific to one call, while a certificate
 * covers the whole connection. An invalid token fails authentication even if the certificate is valid.
 */

import { type AccessToken, anonymous } from '../../core/cluster-map/access-policy.ts';
import type { Failure } from '../../core/failure.ts';
import { permissionText, type Target, type Verb } from '../../core/permission.ts';
import type { PresentedCredentials } from '../../grpc-server/core/caller-rights.ts';
import { bearerUri } from '../../tls/core/bearer.ts';
import type { Caller } from '../../tls/core/caller.ts';
import type { AccessTable } from './access-table.ts';
import type { Rights } from './rights.ts';

/** The result of authentication, which is valid until `untilMicros`. */
export type IdentifiedCaller =
  | {
      readonly kind: 'known';
      readonly identity: string;
      readonly rights: Rights;
      readonly untilMicros: number;
    }
  | {
      readonly kind: 'unknown';
      readonly problem: string;
      readonly untilMicros: number;
      /** Set if the failure is temporary. Otherwise a retry with the same credentials also fails. */
      readonly retryAfterMs?: number;
    };

/** The result of verifying an identity provider's token. It is valid until `untilMicros`. */
export type VerifiedToken =
  | { readonly kind: 'valid'; readonly subject: string; readonly untilMicros: number }
  | { readonly kind: 'invalid'; readonly problem: string; readonly untilMicros: number }
  /** The node doesn't have the token's signing key and can't reach the issuer. Another node may have the key. */
  | { readonly kind: 'keys-unavailable'; readonly untilMicros: number };

/** Cryptographic token checks. They are injected because `core` can't import packages. */
export interface TokenChecks {
  /** Returns the ID of a cluster-issued token, or undefined for any other string. */
  readonly idOf: (token: string) => string | undefined;
  readonly isSame: (token: string, stored: AccessToken) => boolean;
  /**
   * Verifies a token from an external identity provider. Returns undefined if the node is too busy to verify the token. This
   * function is absent if the node doesn't accept external tokens.
   */
  readonly verified?: ((token: string) => VerifiedToken | undefined) | undefined;
}

const forEver = Number.POSITIVE_INFINITY;
const tokenRetryMs = 1_000;
/**
 * The retry delay when another node may be able to verify the token. The delay is short, because a client waits this long even if
 * it retries on a different node.
 */
const otherNodeRetryMs = 50;

export function identifyCaller(
  table: AccessTable,
  { authorization, certificate }: PresentedCredentials,
  checks: TokenChecks,
  nowMicros: number,
): IdentifiedCaller {
  if (authorization === undefined) return byCertificate(table, certificate);
  const text = bearerToken(authorization);
  const id = checks.idOf(text);
  if (id !== undefined) return byToken(table, { id, text }, checks, nowMicros);
  if (text !== '' && checks.verified !== undefined)
    return byVerifiedToken(table, checks.verified(text), nowMicros);
  return unknown(
    'the "authorization" header must be "Bearer" followed by a token from "kindred token create"',
  );
}

export function rejectionOfUnknown({
  problem,
  retryAfterMs,
}: Extract<IdentifiedCaller, { readonly kind: 'unknown' }>): Failure {
  if (retryAfterMs === undefined) return { kind: 'unauthenticated', problem };
  return { kind: 'overloaded', retryAfterMs, problem };
}

export function rejectionOfCaller(
  caller: IdentifiedCaller,
  verb: Verb | 'any',
  target: Target,
): Failure | undefined {
  if (caller.kind === 'unknown') return rejectionOfUnknown(caller);
  const { identity, rights } = caller;
  if (rights.allow(verb, target)) return undefined;
  return { kind: 'permission-denied', identity, permission: permissionText(verb, target) };
}

/** Returns the token in the header, or an empty string if there is none. */
export function bearerToken(authorization: string): string {
  return /^bearer +(\S+)$/i.exec(authorization)?.[1] ?? '';
}

function byCertificate(table: AccessTable, certificate: Caller | undefined): IdentifiedCaller {
  const identity = (certificate && table.bearerOf(certificate)) ?? anonymous;
  const rights = table.rightsOf(identity);
  if (rights !== undefined) return { kind: 'known', identity, rights, untilMicros: forEver };
  const bearer = certificate?.bearer;
  // Only another cluster ID keeps a client's certificate from matching the identity of its name.
  if (bearer?.kind === 'client' && table.rightsOf(bearer.name) !== undefined)
    return unknown(
      `the certificate belongs to the cluster "${bearer.cluster}": to accept it here, run "kindred access identity ${bearer.name} --certificate ${bearerUri(bearer)}"`,
    );
  if (certificate !== undefined) {
    const name = certificate.bearer?.name ?? certificate.commonName;
    return unknown(
      `the certificate names "${name}", which is not an identity in this cluster: ${createIdentity}`,
    );
  }
  return unknown(
    'authentication is required: present a client certificate or a token (kindred --token, or the header "authorization: Bearer ...")',
  );
}

function byToken(
  table: AccessTable,
  { id, text }: { readonly id: string; readonly text: string },
  checks: TokenChecks,
  nowMicros: number,
): IdentifiedCaller {
  const token = table.token(id);
  const rights = token && table.rightsOf(token.identity);
  if (token === undefined || rights === undefined || !checks.isSame(text, token)) {
    const why = 'it was revoked or belongs to another cluster';
    return unknown(`there is no token ${id} with this secret: ${why}. ${createToken}`);
  }
  const { identity, expiresAt: untilMicros = forEver } = token;
  if (nowMicros < untilMicros) return { kind: 'known', identity, rights, untilMicros };
  return unknown(`the token ${id} expired at ${new Date(untilMicros / 1000).toISOString()}. ${createToken}`);
}

function byVerifiedToken(
  table: AccessTable,
  verified: VerifiedToken | undefined,
  nowMicros: number,
): IdentifiedCaller {
  if (verified === undefined) {
    const problem =
      'this node is receiving new tokens faster than it can verify them; the request was not executed';
    return { kind: 'unknown', problem, untilMicros: 0, retryAfterMs: tokenRetryMs };
  }
  if (verified.kind === 'keys-unavailable') {
    const problem =
      "this node cannot verify the token because it cannot load the identity provider's keys (see its log); the request was not executed";
    return { kind: 'unknown', problem, untilMicros: 0, retryAfterMs: otherNodeRetryMs };
  }
  const { untilMicros } = verified;
  if (verified.kind === 'invalid') return unknown(verified.problem, untilMicros);
  if (nowMicros >= untilMicros) return unknown('the token expired during the call: get a new one', 0);
  const identity = table.identityOfSubject(verified.subject);
  const rights = identity === undefined ? undefined : table.rightsOf(identity);
  if (identity !== undefined && rights !== undefined) return { kind: 'known', identity, rights, untilMicros };
  return unknown(
    `the token names "${verified.subject}", which no identity lists: add it with "kindred access identity NAME --subject SUBJECT"`,
    untilMicros,
  );
}

const createIdentity = 'create it with "kindred access identity"';
const createToken = 'Create one with "kindred token create"';

function unknown(problem: string, untilMicros: number = forEver): IdentifiedCaller {
  return { kind: 'unknown', problem, untilMicros };
}
