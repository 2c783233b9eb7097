/**
 * Checks JSON Web Tokens (RFC 7519). Checking a signature takes time, and clients send the same token with every call, so results are
 * remembered: by a hash, and not by the token.
 */

import { hash } from 'node:crypto';
import { decodeProtectedHeader, errors, type JWTPayload, type JWTVerifyOptions, jwtVerify } from 'jose';
import type { JwtConfig } from '../config/config.ts';
import type { VerifiedToken } from '../core/access/identify-caller.ts';
import type { BackgroundService } from '../env/background-service.ts';
import type { Clock } from '../env/env.ts';
import { KeySet, type KeySetDependencies } from './key-set.ts';

const algorithms = 'RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA Ed25519'.split(' ');
/** Clocks of machines differ by that much. */
const toleranceSeconds = 30;
/** A token that was wrong may soon be right: the node may get a new key, or a clock may be corrected. */
const doubtMicros = 10_000_000;
/** Of good tokens, and as many of wrong ones. */
const rememberedMax = 10_000;
/** Tokens that are checked at the same time. */
const checkingMax = 256;
/** Tokens that wait at the same time for the keys to be read again. */
const waitingMax = 256;

interface CheckedToken {
  readonly result: VerifiedToken;
  /** Of the keys that it was checked with. */
  readonly keysVersion: number;
  /** None of the keys is that of the token, so newer ones may tell otherwise. */
  readonly lacksKey: boolean;
}

export class JwtVerifier implements BackgroundService {
  readonly keys: KeySet;
  readonly #clock: Clock;
  readonly #config: JwtConfig;
  readonly #valid = new Map<string, CheckedToken>();
  /** Kept apart from the good tokens, because strangers could otherwise make the node forget those. */
  readonly #invalid = new Map<string, CheckedToken>();
  readonly #checking = new Map<string, Promise<void>>();
  /** How many of them wait for the keys. */
  #waiting = 0;
  /** Good tokens that turned out to be good no more. */
  #withdrawn = 0;

  constructor(dependencies: KeySetDependencies, config: JwtConfig) {
    this.#clock = dependencies.env.clock;
    this.#config = config;
    this.keys = new KeySet(dependencies, config.keys);
  }

  /** Changes when a token that was good may not be so any more: ask for its result again. */
  get revision(): number {
    return this.keys.version + this.#withdrawn;
  }

  /** Resolves when `resultOf` knows the token. `undefined`: it does already, or too many others are checked. */
  verify(token: string): Promise<void> | undefined {
    const name = hash('sha256', token);
    const known = this.#valid.get(name) ?? this.#invalid.get(name);
    if (known !== undefined && this.#isCurrent(known)) return undefined;
    let checking = this.#checking.get(name);
    // A good token is checked again in any case. Strangers cannot add to their number.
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

  /** `undefined`: the token was not checked, because too many others were. A good token stays so until `verify` finds otherwise. */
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

  /** `undefined`: too many others wait for the keys. */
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

  /** By the keys that are there. */
  async #checkNow(token: string): Promise<CheckedToken> {
    const { issuer, audience, identityClaim } = this.#config;
    const nowMicros = this.#clock.wallMicros();
    const keysVersion = this.keys.version;
    const invalid = (problem: string, lacksKey = false): CheckedToken => {
      const untilMicros = nowMicros + doubtMicros;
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
      const identity = payload[identityClaim];
      if (typeof identity !== 'string' || identity === '')
        return invalid(`the token has no claim "${identityClaim}", which names the identity`);
      const untilMicros = ((payload.exp as number) + toleranceSeconds) * 1_000_000;
      return { result: { kind: 'valid', identity, untilMicros }, keysVersion, lacksKey: false };
    } catch (error) {
      const lacksKey = error instanceof errors.JWKSNoMatchingKey || error instanceof errors.JWKSInvalid;
      if (lacksKey && this.keys.isFailing) {
        const result = { kind: 'keys-unavailable', untilMicros: nowMicros + doubtMicros } as const;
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
            if (!(failure instanceof errors.JWSSignatureVerificationFailed)) throw failure;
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

function reasonOf(error: Error, nowMicros: number): string {
  const now = `by the clock of this node it is ${new Date(nowMicros / 1000).toISOString()}`;
  if (error instanceof errors.JWTExpired) return `it has expired; ${now}`;
  if (error instanceof errors.JWTClaimValidationFailed) {
    if (error.claim === 'nbf') return `it is not valid yet; ${now}`;
    return `its claim "${error.claim}" is missing or not the one that this node takes`;
  }
  if (error instanceof errors.JWKSNoMatchingKey) return 'none of the keys of the issuer has signed it';
  if (error instanceof errors.JWSSignatureVerificationFailed) return 'its signature is wrong';
  if (error instanceof errors.JOSEAlgNotAllowed)
    return `it must be signed with one of ${algorithms.join(', ')}`;
  if (error instanceof errors.JWKSInvalid)
    return 'the keys of its issuer could not be read, as the log of this node says';
  if (error instanceof errors.JOSEError) return 'it is not a JSON Web Token';
  return `the issuer's key cannot be used: ${error.message}`;
}
