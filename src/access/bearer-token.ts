/**
 * A cluster-issued token is `kindred_`, an ID, `_` and a 256-bit random secret. The prefix lets secret scanners find leaked tokens.
 * Only a hash is stored, so a token can't be recovered from a disk or the cluster map.
 */

import { hash as hashOnce, timingSafeEqual } from 'node:crypto';
import type { AccessToken } from '../core/cluster-map/access-policy.ts';

const pattern = /^kindred_([0-9a-f]{12})_[A-Za-z0-9_-]{43}$/;

export function tokenIdOf(text: string): string | undefined {
  return pattern.exec(text)?.[1];
}

/** Removes the secret of each token in a text. */
export function withoutSecrets(text: string): string {
  return text.replace(/(kindred_[0-9a-f]{12}_)[A-Za-z0-9_-]+/g, '$1...');
}

/** Compares in constant time. */
export function isToken(text: string, { hash }: Pick<AccessToken, 'hash'>): boolean {
  return timingSafeEqual(tokenHash(text), Buffer.from(hash, 'hex'));
}

export function tokenHash(text: string): Buffer {
  return hashOnce('sha256', text, 'buffer');
}
