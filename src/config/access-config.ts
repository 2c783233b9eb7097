/** The settings of who callers are: what may stand in the file, what it means, and which settings contradict each other. */

import * as z from 'zod';

/** The settings for JSON Web Tokens (RFC 7519) from an external identity provider. */
export interface JwtConfig {
  /**
   * The `iss` claim that a JSON Web Token must have. To accept tokens from an identity provider, set `issuer`, `audience` and `keys`
   * together.
   * @default none
   */
  readonly issuer: string;
  /**
   * The audience that the token's `aud` claim must include.
   * @default none
   */
  readonly audience: string;
  /**
   * The file or `https` URL with the provider's keys, as a JWKS or a SPIFFE bundle. The node reloads the keys while it runs.
   * @default none
   */
  readonly keys: string;
  /** The claim that holds the name of the identity. */
  readonly identityClaim: string;
}

/**
 * These are a node's own settings for [access control](docs/operating/access-control.md). Roles and identities are part of the cluster
 * map, and you manage them with `kindred access`.
 */
export interface AccessConfig {
  /**
   * Whether callers on the same machine have full access without a token. Use it to recover after you lose the last administrator token.
   * If a proxy runs on the same machine, all of its clients get full access too.
   */
  readonly trustLoopback: boolean;
  /** `undefined` if the node accepts no JSON Web Tokens. */
  readonly jwt: JwtConfig | undefined;
  /**
   * The file for the audit log. Kindred replaces `{id}` in the path with the node's ID.
   * @default none
   */
  readonly auditLog: string | undefined;
  /** Whether the audit log also has a line for every write. */
  readonly auditWrites: boolean;
}

/** The section as the file has it. */
export interface RawAccess {
  readonly trust_loopback: boolean;
  readonly jwt: {
    readonly issuer?: string | undefined;
    readonly audience?: string | undefined;
    readonly keys?: string | undefined;
    readonly identity_claim: string;
  };
  readonly audit_log?: string | undefined;
  readonly audit_writes: boolean;
}

const text = () => z.string().min(1);

export const accessShape: z.ZodType<RawAccess> = z.strictObject({
  trust_loopback: z.boolean().default(false),
  jwt: z
    .strictObject({
      issuer: text().optional(),
      audience: text().optional(),
      keys: text().optional(),
      identity_claim: text().default('sub'),
    })
    .prefault({}),
  audit_log: text().optional(),
  audit_writes: z.boolean().default(false),
});

/** `resolve` turns a path as it was written into the path that is meant. */
export function completeAccess(
  raw: RawAccess,
  resolve: (field: readonly string[], path: string) => string,
): AccessConfig {
  const { issuer, audience, keys, identity_claim: identityClaim } = raw.jwt;
  const isComplete = issuer !== undefined && audience !== undefined && keys !== undefined;
  return {
    trustLoopback: raw.trust_loopback,
    jwt: isComplete
      ? { issuer, audience, keys: isUrl(keys) ? keys : resolve(['jwt', 'keys'], keys), identityClaim }
      : undefined,
    auditLog: raw.audit_log === undefined ? undefined : resolve(['audit_log'], raw.audit_log),
    auditWrites: raw.audit_writes,
  };
}

export function isUrl(keys: string): boolean {
  return /^https?:\/\//i.test(keys);
}

const needed = ['issuer', 'audience', 'keys'] as const;

/** What is wrong with the settings, by field of `access.jwt`. */
export function accessProblems({
  jwt,
}: RawAccess): readonly { readonly field: string; readonly message: string }[] {
  const missing = needed.filter((field) => jwt[field] === undefined);
  const set = needed.find((field) => jwt[field] !== undefined);
  if (set !== undefined && missing.length > 0) {
    const others = missing.map((field) => `access.jwt.${field}`).join(' and ');
    return [{ field: set, message: `is set without ${others}: a token is checked against all three` }];
  }
  const { keys } = jwt;
  // Whoever changes the keys on their way could make any token.
  if (
    keys !== undefined &&
    isUrl(keys) &&
    !/^(https:\/\/|http:\/\/(127\.0\.0\.1|\[::1\]|localhost)[:/])/i.test(keys)
  )
    return [
      {
        field: 'keys',
        message: 'must be a file or begin with https://, because everything rests on these keys',
      },
    ];
  return [];
}
