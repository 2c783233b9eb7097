/**
 * An identity provider's keys (RFC 7517), from a file or URL. Providers rotate keys, so the set is reloaded periodically and
 * whenever a token names an unknown key. The previous keys bridge a short outage of the provider.
 */

import { createReadStream } from 'node:fs';
import { createLocalJWKSet, errors, type JSONWebKeySet, type JWK, type JWTVerifyGetKey } from 'jose';
import { isUrl } from '../config/host.ts';
import { decodeTextFile } from '../config/text-file.ts';
import type { NodeContext } from '../context/node-context.ts';
import type { Alarm } from '../core/alarm.ts';
import type { Timer } from '../env/env.ts';
import { certificateProblem } from '../tls/core/certificate-problem.ts';

/** The reload interval, which is roughly how long a revoked key is still accepted. */
const refreshMs = 300_000;
/**
 * The minimum interval between reloads caused by unknown keys, so that an attacker can't force constant reloads. A failed load is
 * also retried at this interval.
 */
const pauseMs = 10_000;
/** Keys that can't be reloaded for this long are dropped, because the provider may have revoked them. */
const ageMsMax = 3_600_000;
const fetchMsMax = 5_000;
const bytesMax = 1024 * 1024;
const noSigningKey =
  'access.jwt.keys contains no public RSA, EC or OKP signing key, so this node rejects every JWT';

export type KeySetDependencies = Pick<NodeContext, 'env' | 'log'>;

export class KeySet {
  readonly #deps: KeySetDependencies;
  readonly #source: string;
  readonly #timers: readonly Timer[];
  #text: string | undefined;
  #keys: JWTVerifyGetKey | undefined;
  #version = 0;
  #count = 0;
  /** When the keys were last loaded. Before the first load, this is the node's startup time. */
  #loadedMs: number;
  #failure: string | undefined;
  /** When the last read started. */
  #readMs = Number.NEGATIVE_INFINITY;
  #reading: Promise<void> | undefined;

  constructor(dependencies: KeySetDependencies, source: string) {
    this.#deps = dependencies;
    this.#source = source;
    const { clock, timers } = dependencies.env;
    this.#loadedMs = clock.monotonicMs();
    this.#timers = [
      timers.every(refreshMs, () => void this.#read()),
      timers.every(pauseMs, () => {
        if (this.isFailing) void this.#read();
      }),
    ];
  }

  /** Loads the keys for the first time. Resolves even if that fails, because clients can still use other credentials. */
  async start(): Promise<void> {
    await this.#read();
    // Don't count the initial load toward `pauseMs`, so that the first token with an unknown key can trigger a reload immediately.
    this.#readMs = Number.NEGATIVE_INFINITY;
  }

  /** True if the last read failed, in which case the provider may have keys that this node lacks. */
  get isFailing(): boolean {
    return this.#failure !== undefined;
  }

  /** The number of keys that can verify a signature. */
  get count(): number {
    return this.#count;
  }

  get ageMs(): number {
    return this.#deps.env.clock.monotonicMs() - this.#loadedMs;
  }

  get alarms(): readonly Alarm[] {
    if (this.#failure === undefined) {
      if (this.#keys === undefined || this.#count > 0) return [];
      return [
        {
          summary: noSigningKey,
          problem: 'This node rejects every JWT, because access.jwt.keys contains no public signing key.',
          remedy:
            "Point access.jwt.keys at your identity provider's JSON Web Key Set, which must contain an RSA, EC or OKP key.",
        },
      ];
    }
    const effect =
      this.#keys === undefined
        ? 'this node cannot verify any JWT'
        : 'this node will stop verifying JWTs an hour after it last loaded the keys';
    return [
      {
        summary: `cannot load access.jwt.keys, so ${effect}: ${this.#failure}`,
        problem: `The keys in access.jwt.keys can't be loaded (${this.#failure}), so ${effect}.`,
        remedy:
          'Check the file or URL in access.jwt.keys, and make sure that the node can reach your identity provider. Avoid restarting the node until then.',
      },
    ];
  }

  /** Increases whenever the keys change. */
  get version(): number {
    return this.#version;
  }

  /** Looks up a token's signing key among the cached keys. Rejects if none matches. */
  readonly find: JWTVerifyGetKey = async (header, token) => {
    if (this.#keys === undefined) throw new errors.JWKSInvalid("the issuer's keys could not be loaded");
    return await this.#keys(header, token);
  };

  /**
   * Reloads the keys after a token names an unknown key. Returns undefined, without reloading, if the previous load failed or was
   * too recent.
   */
  readAgain(): Promise<void> | undefined {
    // Don't wait for a provider that may be hung, because the client needs the remaining time to try another node.
    if (this.isFailing) return undefined;
    const ageMs = this.#deps.env.clock.monotonicMs() - this.#readMs;
    return this.#reading ?? (ageMs < pauseMs ? undefined : this.#read());
  }

  stop(): void {
    for (const timer of this.#timers) timer.cancel();
  }

  #read(): Promise<void> {
    this.#reading ??= this.#load().finally(() => {
      this.#reading = undefined;
    });
    return this.#reading;
  }

  async #load(): Promise<void> {
    const { env, log } = this.#deps;
    const source = this.#source;
    this.#readMs = env.clock.monotonicMs();
    try {
      const text = isUrl(source)
        ? await this.#fetch()
        : decodeTextFile(source, await limitedBytes(createReadStream(source)));
      if (text !== this.#text) {
        const keys = signingKeysIn(text);
        this.#keys = createLocalJWKSet({ keys });
        this.#count = keys.length;
        this.#text = text;
        this.#version++;
        if (keys.length === 0) log.error({ source }, noSigningKey);
      }
      if (this.isFailing) log.info({ source }, 'loaded access.jwt.keys');
      this.#failure = undefined;
      this.#loadedMs = env.clock.monotonicMs();
    } catch (error) {
      if (this.#keys !== undefined && this.ageMs >= ageMsMax) {
        this.#keys = undefined;
        this.#text = undefined;
        this.#count = 0;
        this.#version++;
        log.error({ source }, 'dropped the keys from access.jwt.keys, because they are an hour old');
      }
      const reason = failureText(error as Error);
      if (reason === this.#failure) return;
      this.#failure = reason;
      log.error({ source, reason }, 'cannot load access.jwt.keys');
    }
  }

  async #fetch(): Promise<string> {
    const ending = new AbortController();
    const timer = this.#deps.env.timers.after(fetchMsMax, () =>
      ending.abort(new Error(`no response within ${fetchMsMax} ms`)),
    );
    try {
      // Trust only the configured URL, not a redirect target.
      const response = await fetch(this.#source, {
        redirect: 'error',
        signal: ending.signal,
        // Don't reuse connections, because a busy node may not notice that the provider has closed one.
        headers: { connection: 'close' },
      });
      if (!response.ok) throw new Error(`the response has HTTP status ${response.status}`);
      return new TextDecoder().decode(await limitedBytes(response.body ?? []));
    } finally {
      timer.cancel();
    }
  }
}

async function limitedBytes(stream: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of stream) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw new Error(`more than ${bytesMax} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

function signingKeysIn(text: string): JWK[] {
  const set = JSON.parse(text) as (Partial<JSONWebKeySet> & { readonly jwks_uri?: unknown }) | null;
  if (typeof set?.jwks_uri === 'string') {
    throw new Error(
      `this is an OpenID discovery document; set access.jwt.keys to its jwks_uri, ${set.jwks_uri}`,
    );
  }
  if (!Array.isArray(set?.keys)) throw new Error('this is not a JSON Web Key Set: it has no "keys" array');
  // A SPIFFE bundle labels its token keys "jwt-svid", which jose would skip. It also can't import a public key that lists "sign".
  return set.keys
    .filter(({ use = 'sig' }) => use === 'sig' || use === 'jwt-svid')
    .filter(({ kty = '', d }) => ['RSA', 'EC', 'OKP'].includes(kty) && d === undefined)
    .filter(({ key_ops: uses = ['verify'] }) => Array.isArray(uses) && uses.includes('verify'))
    .map((key) => ({ ...key, use: 'sig', key_ops: ['verify'] }));
}

function failureText(error: Error): string {
  if (error instanceof SyntaxError) return 'this is not a JSON Web Key Set: it is not valid JSON';
  // fetch reports every network failure as "fetch failed", and keeps the reason in the cause.
  const { code = '', message } = (
    error.cause instanceof Error ? error.cause : error
  ) as NodeJS.ErrnoException;
  if (certificateProblem(code) !== 'untrusted') return message || code;
  return `the provider's certificate is not trusted (${message}); set NODE_EXTRA_CA_CERTS to the file of its certificate authority`;
}
