/** Generates access tokens. The cluster receives only the hash, never the secret. */

import { randomBytes } from 'node:crypto';
import { tokenHash } from '../access/bearer-token.ts';

export interface NewToken {
  readonly id: string;
  /** The secret token. */
  readonly text: string;
  readonly hash: Uint8Array;
}

export function newToken(): NewToken {
  const id = randomBytes(6).toString('hex');
  const text = `kindred_${id}_${randomBytes(32).toString('base64url')}`;
  return { id, text, hash: tokenHash(text) };
}
