/**
 * Verifies JSON Web Tokens (RFC 7519). Signature checks are slow and clients reuse tokens, so results are cached by the token's
 * hash.
 */

import { hash } from 'node:crypto';
import { decodeProtectedHeader, errors, type JWTPayload, type JWTVerifyOptions, jwtVerify } from 'jose';
import type { JwtConfig } from '../config/config.ts';
import type { BackgroundService } from '../env/background-service.ts';
import type { Clock } from '../env/env.ts';
import type { VerifiedToken } from './core/identify-caller.ts';
import { KeySet, type KeySetDependencies } from './key-set.ts';

const algorithms = 'RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA Ed25519'.split(' ');
/** The allowed clock skew. */
const toleranceSeconds = 30;
/** How long a failure is cached. An invalid token can become valid if the node loads a new key or a clock is corrected. */
const failureCacheMicros = 10_000_000;
/** The maximum number of entries in each of the two caches (valid and invalid tokens). */
const rememberedMax = 10_000;
/** The limit on concurrent verifications. */
const checkingMax = 256;
/** The limit on tokens waiting for the keys to reload. */
const waitingMax = 256;

interface CheckedToken {
  readonly result: VerifiedToken;
  readonly keysVersion: number;
  /** True if no key matched, so reloading the keys may change the result. */
  readonly lacksKey: boolean;
}

export class JwtVerifier implements BackgroundService {
  readonly keys: KeySet;
  readonly #clock: Clock;
  readonly #config: JwtConfig;
  readonly #valid = new Map<string, CheckedToken>();
  /** Invalid tokens have their own cache, so that an attacker can't use them to evict valid tokens. */
  readonly #invalid = new Map<string, CheckedToken>();
  readonly #checking = new Map<string, Promise<void>>();
  /** The number of entries in `#checking` that are waiting for keys. */
  #waiting = 0;
  /** The number of valid tokens that later failed verification. */
  #withdrawn = 0;

  constructor(dependencies: KeySetDependencies, config: JwtConfig) {
    this.#clock = dependencies.env.clock;
    this.#config = config;
    this.keys = new KeySet(dependencies, config.keys);
  }

  /** A counter that changes whenever a valid token may have become invalid. When it changes, callers must call `resultOf` again. */
  get revision(): number {
    return this.keys.version + this.#withdrawn;
  }

  /**
   * Returns a promise that resolves once the token is verified. Returns undefined if the result is cached or
   * too many checks are in progress.
   */
  verify(token: string): Promise<void> | undefined {
    const name = hash('sha256', token);
    const known = this.#valid.get(name) ?? this.#invalid.get(name);
    if (known !== undefined && this.#isCurrent(known)) return undefined;
    let checking = this.#checking.get(name);
    // A token that was valid before is exempt from the concurrency limit, because an attacker can't forge such a token.
    const hasRoom = this.#valid.has(name) || this.#checking.size - this.#waiting < checkingMax;
    if (checking === undefined && hasRoom) {
      checking = this.#check(token).then((checked) => {
        this.#checking.delete(name);
        this.#remember(name, checked);
      });
      this.#checking.set(name, checking);
    }
    return checking;
  }

  /**
   * Returns the cached result, or undefined if overload prevented verification. A valid result is kept until `verify` replaces it.
   */
  resultOf(token: string): VerifiedToken | undefined {
    const name = hash('sha256', token);
    const invalid = this.#invalid.get(name);
    const known = this.#valid.get(name) ?? (invalid && this.#isCurrent(invalid) ? invalid : undefined);
    return known?.result;
  }

  stop(): void {
    this.keys.stop();
  }

  #isCurrent({ result, keysVersion }: CheckedToken): boolean {
    return keysVersion === this.keys.version && this.#clock.wallMicros() < result.untilMicros;
  }

  #remember(name: string, checked: CheckedToken | undefined): void {
    const wasValid = this.#valid.delete(name);
    this.#invalid.delete(name);
    if (wasValid && checked?.result.kind !== 'valid') this.#withdrawn++;
    if (checked === undefined) return;
    const results = checked.result.kind === 'valid' ? this.#valid : this.#invalid;
    const [oldest] = results.keys();
    if (results.size >= rememberedMax && oldest !== undefined) results.delete(oldest);
    results.set(name, checked);
  }

  /** Returns undefined if too many tokens are already waiting for keys. */
  async #check(token: string): Promise<CheckedToken | undefined> {
    const checked = await this.#checkNow(token);
    const reading = checked.lacksKey ? this.keys.readAgain() : undefined;
    if (reading === undefined) return checked;
    if (this.#waiting >= waitingMax) return undefined;
    this.#waiting++;
    await reading;
    this.#waiting--;
    return await this.#checkNow(token);
  }

  /** Verifies the token against the cached keys. */
  async #checkNow(token: string): Promise<CheckedToken> {
    const { issuer, audience, identityClaim } = this.#config;
    const nowMicros = this.#clock.wallMicros();
    const keysVersion = this.keys.version;
    const invalid = (problem: string, lacksKey = false): CheckedToken => {
      const untilMicros = nowMicros + failureCacheMicros;
      return { result: { kind: 'invalid', problem, untilMicros }, keysVersion, lacksKey };
    };
    try {
      const payload = await this.#verifiedPayload(token, {
        issuer,
        audience,
        algorithms,
        requiredClaims: ['exp'],
        clockTolerance: toleranceSeconds,
        currentDate: new Date(nowMicros / 1000),
      });
      const other = otherPurpose(decodeProtectedHeader(token).typ, payload);
      if (other !== undefined) return invalid(`the token is not a bearer token: ${other}`);
      const subject = payload[identityClaim];
      if (typeof subject !== 'string' || subject === '')
        return invalid(`the token has no claim "${identityClaim}" to identify the caller`);
      const untilMicros = ((payload.exp as number) + toleranceSeconds) * 1_000_000;
      return { result: { kind: 'valid', subject, untilMicros }, keysVersion, lacksKey: false };
    } catch (error) {
      const lacksKey = error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWKSInvalid;
      if (lacksKey && this.keys.isFailing) {
        const result = { kind: 'keys-unavailable', untilMicros: nowMicros + failureCacheMicros } as const;
        return { result, keysVersion, lacksKey };
      }
      return invalid(`the token is not accepted: ${reasonOf(error as Error, nowMicros)}`, lacksKey);
    }
  }

  /** The `kid` header is optional, so a token without it is tried against every key of its type. */
  async #verifiedPayload(token: string, options: JWTVerifyOptions): Promise<JWTPayload> {
    try {
      return (await jwtVerify(token, this.keys.find, options)).payload;
    } catch (error) {
      if (error instanceof errors.JWKSMultipleMatchingKeys) {
        for await (const key of error) {
          try {
            return (await jwtVerify(token, key, options)).payload;
          } catch (failure) {
            // jose throws TypeError for a key that it won't use, such as a short RSA key.
            const isOtherKey =
              failure instanceof errors.JWSSignatureVerificationFailed || failure instanceof TypeError;
            if (!isOtherKey) throw failure;
          }
        }
      } else if (
        !(error instanceof errors.JWSSignatureVerificationFailed) ||
        decodeProtectedHeader(token).kid !== undefined
      ) {
        throw error;
      }
      // The provider may have rotated its keys since they were loaded.
      throw new errors.JWKSNoMatchingKey();
    }
  }
}

/** Returns a reason if the token says that having it is not enough to act as its subject (RFC 8725, 3.11). */
function otherPurpose(type: unknown, { events, cnf }: JWTPayload): string | undefined {
  // Explicit types end with "+jwt", and the type of an access token is "at+jwt" (RFC 9068).
  if (typeof type === 'string' && /\+jwt$/i.test(type) && !/^(application\/)?at\+jwt$/i.test(type))
    return `its type is "${type}"`;
  if (events !== undefined) return 'its claim "events" reports an event, such as a logout';
  return cnf === undefined ? undefined : 'its claim "cnf" binds it to a key or a certificate';
}

function reasonOf(error: Error, nowMicros: number): string {
  const now = `this node's time is ${new Date(nowMicros / 1000).toISOString()}`;
  if (error instanceof errors.JWTExpired) return `it has expired; ${now}`;
  if (error instanceof errors.JWTClaimValidationFailed) {
    if (error.claim === 'nbf') return `it is not valid yet; ${now}`;
    return `its claim "${error.claim}" is missing or has an unexpected value`;
  }
  if (error instanceof errors.JWKSNoMatchingKey) return "it was not signed with any of the issuer's keys";
  if (error instanceof errors.JWSSignatureVerificationFailed) return 'its signature is invalid';
  if (error instanceof errors.JOSEAlgNotAllowed)
    return `it must be signed with one of ${algorithms.join(', ')}`;
  if (error instanceof errors.JWKSInvalid)
    return "the issuer's keys could not be loaded (see this node's log)";
  if (error instanceof errors.JOSEError) return 'it is not a JSON Web Token';
  return `the issuer's key cannot be used: ${error.message}`;
}
