/**
 * Who a caller is. A token counts before a certificate, because it belongs to the call and not to the connection. A caller whose token is
 * wrong is not known, whatever certificate it has.
 */

import type { Failure } from '../coordinator/failure.ts';
import type { Caller } from '../tls/caller.ts';
import { type AccessToken, anonymous } from './access-policy.ts';
import type { AccessTable } from './access-table.ts';
import type { ShownCredentials } from './caller-rights.ts';
import { permissionText, type Target, type Verb } from './permission.ts';
import type { Rights } from './rights.ts';

/** `untilMicros`: when this has to be found out anew. */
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
      /** The caller may be known after this time. Missing: the next call with the same credentials is refused as well. */
      readonly retryAfterMs?: number;
    };

/** What was found out about a token of another issuer. `untilMicros`: when to check it again. */
export type VerifiedToken =
  | { readonly kind: 'valid'; readonly identity: string; readonly untilMicros: number }
  | { readonly kind: 'invalid'; readonly problem: string; readonly untilMicros: number }
  /** The node lacks the token's key and can't reach the issuer. Another node may have the key. */
  | { readonly kind: 'keys-unavailable'; readonly untilMicros: number };

/** How tokens are checked, which takes cryptography. */
export interface TokenChecks {
  /** The id in a token of the cluster. `undefined`: it is none. */
  readonly idOf: (token: string) => string | undefined;
  readonly isSame: (token: string, stored: AccessToken) => boolean;
  /** Missing: the node takes no tokens of others. Answers `undefined` for a token that was not checked. */
  readonly verified?: ((token: string) => VerifiedToken | undefined) | undefined;
}

const forEver = Number.POSITIVE_INFINITY;
const tokenRetryMs = 1_000;
/** Clients wait this long even before they try another node, so it is short. */
const otherNodeRetryMs = 50;

export function identifyCaller(
  table: AccessTable,
  { authorization, certificate }: ShownCredentials,
  checks: TokenChecks,
  nowMicros: number,
): IdentifiedCaller {
  if (authorization === undefined) return byCertificate(table, certificate);
  const text = bearerToken(authorization);
  const id = checks.idOf(text);
  if (id !== undefined) return byToken(table, { id, text }, checks, nowMicros);
  if (text !== '' && checks.verified !== undefined)
    return byVerifiedToken(table, checks.verified(text), nowMicros);
  return unknown('the header "authorization" must be "Bearer" and a token of "kindred token create"');
}

/** Why nothing is done for a caller who is not known. */
export function rejectionOfUnknown({
  problem,
  retryAfterMs,
}: Extract<IdentifiedCaller, { readonly kind: 'unknown' }>): Failure {
  if (retryAfterMs === undefined) return { kind: 'unauthenticated', problem };
  return { kind: 'overloaded', retryAfterMs, problem };
}

/** Why an identified caller may not do this. */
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

/** The token in the header. Empty: there is none. */
export function bearerToken(authorization: string): string {
  return /^bearer +(\S+)$/i.exec(authorization)?.[1] ?? '';
}

function byCertificate(table: AccessTable, certificate: Caller | undefined): IdentifiedCaller {
  const identity = (certificate && table.bearerOf(certificate)) ?? anonymous;
  const rights = table.rightsOf(identity);
  if (rights !== undefined) return { kind: 'known', identity, rights, untilMicros: forEver };
  if (certificate !== undefined) {
    const name = certificate.bearer?.name ?? certificate.commonName;
    return unknown(`the certificate names "${name}", which is no identity of the cluster: ${createIdentity}`);
  }
  return unknown(
    'nobody is served here without a token or a certificate: give a token (kindred --token, or the header "authorization: Bearer ...")',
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
    const why = 'it was revoked, or is of another cluster';
    return unknown(`there is no token ${id} with this secret: ${why}. ${createToken}`);
  }
  const { identity, expiresAt: untilMicros = forEver } = token;
  if (nowMicros < untilMicros) return { kind: 'known', identity, rights, untilMicros };
  return unknown(
    `the token ${id} has expired at ${new Date(untilMicros / 1000).toISOString()}. ${createToken}`,
  );
}

function byVerifiedToken(
  table: AccessTable,
  verified: VerifiedToken | undefined,
  nowMicros: number,
): IdentifiedCaller {
  if (verified === undefined) {
    const problem = 'more new tokens come than this node can check; nothing was done';
    return { kind: 'unknown', problem, untilMicros: 0, retryAfterMs: tokenRetryMs };
  }
  if (verified.kind === 'keys-unavailable') {
    const problem =
      "this node cannot verify the token because it cannot load the identity provider's keys (see its log); nothing was done";
    return { kind: 'unknown', problem, untilMicros: 0, retryAfterMs: otherNodeRetryMs };
  }
  const { untilMicros } = verified;
  if (verified.kind === 'invalid') return unknown(verified.problem, untilMicros);
  if (nowMicros >= untilMicros)
    return unknown('the token has expired while the call went on: get another one', 0);
  const { identity } = verified;
  const rights = table.rightsOf(identity);
  if (rights !== undefined) return { kind: 'known', identity, rights, untilMicros };
  return unknown(
    `the token names "${identity}", which is no identity of the cluster: ${createIdentity}`,
    untilMicros,
  );
}

const createIdentity = 'create it with "kindred access identity"';
const createToken = 'Create one with "kindred token create"';

function unknown(problem: string, untilMicros: number = forEver): IdentifiedCaller {
  return { kind: 'unknown', problem, untilMicros };
}
