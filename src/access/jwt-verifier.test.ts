/** Tests JWT verification and key rotation against a local identity provider. */

import { generateKeyPairSync } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import { createServer as createSecureServer } from 'node:https';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type CryptoKey, exportJWK, generateKeyPair, type JWTPayload, SignJWT } from 'jose';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { TestAuthority } from '../../test/support/tls/test-authority.ts';
import { silentLogger } from '../observe/log.ts';
import type { VerifiedToken } from './core/identify-caller.ts';
import { JwtVerifier } from './jwt-verifier.ts';

interface Pair {
  readonly alg: string;
  readonly kid: string | undefined;
  readonly privateKey: CryptoKey;
  readonly jwk: object;
}

const pairOf = async (alg: string, kid?: string): Promise<Pair> => {
  const { publicKey, privateKey } = await generateKeyPair(alg, { extractable: true });
  return { alg, kid, privateKey, jwk: { ...(await exportJWK(publicKey)), alg, kid } };
};

let pairs: readonly Pair[];
let published: readonly Pair[];
let asked = 0;
/** The Connection header of the last request. */
let connection: string | undefined;
/** The provider waits for this promise before it responds. */
let responding: Promise<void> | undefined;
let server: Server;
let url: string;

beforeAll(async () => {
  pairs = await Promise.all([pairOf('RS256', 'a'), pairOf('ES256', 'b'), pairOf('EdDSA', 'c')]);
  server = createServer(async (request, response) => {
    asked++;
    connection = request.headers.connection;
    await responding;
    if (request.url === '/moved') response.writeHead(302, { location: '/keys' }).end();
    else if (request.url === '/endless') response.write(Buffer.alloc(2 ** 21));
    else response.end(JSON.stringify({ keys: published.map(({ jwk }) => jwk) }));
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});
afterAll(() => server.close());

class World {
  readonly env = new FakeEnv();
  readonly verifier: JwtVerifier;

  constructor(keys: string = `${url}/keys`) {
    published = pairs;
    asked = 0;
    responding = undefined;
    const config = { issuer: 'https://login.example.com', audience: 'kindred', keys, identityClaim: 'sub' };
    this.verifier = new JwtVerifier({ env: this.env, log: silentLogger() }, config);
    onTestFinished(() => this.verifier.stop());
  }

  sign({ alg, kid, privateKey }: Pair, claims: JWTPayload = {}, typ?: string): Promise<string> {
    const now = Math.floor(this.env.clock.wallMicros() / 1_000_000);
    const usual = { iss: 'https://login.example.com', aud: 'kindred', sub: 'alice', exp: now + 60 };
    return new SignJWT({ ...usual, ...claims })
      .setProtectedHeader({ alg, ...(kid !== undefined && { kid }), ...(typ !== undefined && { typ }) })
      .sign(privateKey);
  }

  async check(token: string): Promise<VerifiedToken | undefined> {
    await this.verifier.verify(token);
    return this.verifier.resultOf(token);
  }
}

test('accepts all three algorithms and verifies each token once', async () => {
  const world = new World();
  for (const pair of pairs) {
    const token = await world.sign(pair);
    expect(await world.check(token)).toMatchObject({ kind: 'valid', subject: 'alice' });
    expect(world.verifier.verify(token)).toBeUndefined();
  }
  expect(asked).toBe(1);
});

test.each<[JWTPayload, string]>([
  [{ iss: 'https://other.example.com' }, 'claim "iss"'],
  [{ aud: 'other' }, 'claim "aud"'],
  [{ exp: 1 }, "it has expired; this node's time is"],
  [{ exp: undefined as never }, 'claim "exp" is missing'],
  [{ nbf: 99_999_999_999 }, 'not valid yet'],
  [{ events: {} }, 'reports an event'],
  [{ cnf: { 'x5t#S256': 'abc' } }, 'binds it to a key'],
  [{ sub: '' }, 'has no claim "sub"'],
])('rejects a token with %j', async (claims, problem) => {
  const world = new World();
  const result = await world.check(await world.sign(pairs[1] as Pair, claims));
  expect(result).toMatchObject({ kind: 'invalid', problem: expect.stringContaining(problem) });
});

test('rejects tokens without a valid signature', async () => {
  const world = new World();
  const [head, body] = (await world.sign(pairs[1] as Pair)).split('.');
  const unsigned = `${Buffer.from('{"alg":"none"}').toString('base64url')}.${body}.`;
  const secret = new SignJWT({ sub: 'alice' }).setProtectedHeader({ alg: 'HS256' });
  const signed = await secret.sign(new TextEncoder().encode('x'.repeat(32)));
  const forged = `${head}.${body}.${Buffer.alloc(64, 1).toString('base64url')}`;
  for (const token of [unsigned, signed, forged, 'a.b.c', 'x'])
    expect(await world.check(token), token).toMatchObject({ kind: 'invalid' });
});

test('loads a new key on demand and drops a revoked one', async () => {
  const world = new World();
  const next = await pairOf('ES256', 'next');
  const token = await world.sign(next);
  expect(await world.check(token)).toMatchObject({ problem: expect.stringContaining('not signed with any') });
  published = [next];
  expect(await world.check(token)).toMatchObject({ kind: 'invalid' });
  world.env.advance(11_000);
  expect(await world.check(token)).toMatchObject({ kind: 'valid' });
  expect(asked).toBe(2);
  // Stop at the periodic refresh, before its timeout.
  world.env.advance(289_000);
  expect(await world.check(await world.sign(pairs[0] as Pair))).toMatchObject({ kind: 'invalid' });
});

test('a token becomes invalid when its key is revoked', async () => {
  const world = new World();
  const [withdrawn, kept] = pairs as [Pair, Pair];
  const [bad, good] = await Promise.all(
    [withdrawn, kept].map((pair) => world.sign(pair, { exp: 99_999_999_999 })),
  );
  for (const token of [bad, good])
    expect(await world.check(token as string)).toMatchObject({ kind: 'valid' });
  const { revision } = world.verifier;
  published = [kept];
  world.env.advance(300_000);
  await expect.poll(() => world.verifier.revision).toBeGreaterThan(revision);
  // In-flight calls continue until the token is verified again.
  expect(world.verifier.resultOf(bad as string)).toMatchObject({ kind: 'valid' });
  expect(await world.check(bad as string)).toMatchObject({
    problem: expect.stringContaining('not signed with any'),
  });
  expect(await world.check(good as string)).toMatchObject({ kind: 'valid' });
  expect(world.verifier.revision).toBe(revision + 2);
});

test('a flood of invalid tokens neither delays nor evicts valid ones', { tags: 'gate' }, async () => {
  const world = new World();
  const known = await world.sign(pairs[1] as Pair);
  expect(await world.check(known)).toMatchObject({ kind: 'valid' });
  const wrong = (count: number): string => {
    const parts = [{ alg: 'ES256', kid: 'unknown' }, { count }].map((part) => JSON.stringify(part));
    return [...parts, 'signature'].map((part) => Buffer.from(part).toString('base64url')).join('.');
  };
  for (let count = 0; count < 10_200; count += 200) {
    await Promise.all(Array.from({ length: 200 }, (_, more) => world.verifier.verify(wrong(count + more))));
  }
  expect(world.verifier.verify(known)).toBeUndefined();
  expect(world.verifier.resultOf(known)).toMatchObject({ kind: 'valid' });

  const provider = Promise.withResolvers<void>();
  responding = provider.promise;
  world.env.advance(11_000);
  for (let count = 0; count < 256; count++) void world.verifier.verify(wrong(count));
  await expect.poll(() => asked).toBe(2);
  const next = await world.sign(pairs[2] as Pair);
  expect(await world.check(next)).toMatchObject({ kind: 'valid' });
  // The token isn't known to be invalid, so the client may retry.
  expect(await world.check(wrong(256))).toBeUndefined();
  provider.resolve();
  expect(await world.check(wrong(0))).toMatchObject({ kind: 'invalid' });
});

test('keeps the previous keys for an hour while reloads fail', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-keys-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'keys.json');
  const world = new World(path);
  const token = await world.sign(pairs[2] as Pair);
  expect(await world.check(token)).toMatchObject({ kind: 'keys-unavailable' });
  const { keys } = world.verifier;
  expect(keys.alarms.map(({ summary }) => summary)).toEqual([
    expect.stringMatching(/cannot verify any JWT: ENOENT/),
  ]);
  writeFileSync(path, `\ufeff${JSON.stringify({ keys: pairs.map(({ jwk }) => jwk) })}`, 'utf16le');
  // The node retries without waiting for a token.
  world.env.advance(11_000);
  await expect.poll(() => keys.alarms).toEqual([]);
  expect([keys.count, keys.ageMs]).toEqual([3, 0]);
  expect(await world.check(token)).toMatchObject({ kind: 'valid' });
  rmSync(path);
  world.env.advance(301_000);
  await expect
    .poll(() => keys.alarms.map(({ summary }) => summary))
    .toEqual([expect.stringContaining('will stop verifying JWTs')]);
  expect(keys.ageMs).toBe(301_000);
  expect(await world.check(await world.sign(pairs[2] as Pair))).toMatchObject({ kind: 'valid' });
  const newer = await world.sign(await pairOf('ES256', 'newer'));
  expect(await world.check(newer)).toMatchObject({ kind: 'keys-unavailable' });
  const lasting = await world.sign(pairs[2] as Pair, { exp: 99_999_999_999 });
  expect(await world.check(lasting)).toMatchObject({ kind: 'valid' });
  world.env.advance(3_300_000);
  await expect.poll(() => keys.count).toBe(0);
  expect(await world.check(lasting)).toMatchObject({ kind: 'keys-unavailable' });
});

test('does not reuse connections to the provider', async () => {
  const world = new World();
  expect(await world.check(await world.sign(pairs[0] as Pair))).toMatchObject({ kind: 'valid' });
  expect(connection).toBe('close');
});

test('does not follow redirects', async () => {
  const world = new World(`${url}/moved`);
  const result = await world.check(await world.sign(pairs[0] as Pair));
  expect(result).toMatchObject({ kind: 'keys-unavailable' });
  expect(asked).toBe(1);
});

test('a token without a key ID is tried against all keys, including newly published ones', async () => {
  const world = new World();
  const [first, second, stranger] = await Promise.all([pairOf('ES256'), pairOf('ES256'), pairOf('ES256')]);
  published = [first];
  expect(await world.check(await world.sign(first))).toMatchObject({ kind: 'valid' });
  published = [first, second];
  world.env.advance(11_000);
  expect(await world.check(await world.sign(second))).toMatchObject({ kind: 'valid' });
  expect(await world.check(await world.sign(second, { aud: 'other' }))).toMatchObject({
    problem: expect.stringContaining('claim "aud"'),
  });
  expect(await world.check(await world.sign(stranger))).toMatchObject({
    problem: expect.stringContaining('not signed with any'),
  });
});

test.each(['PS256', 'ES384'])('a token signed with %s is accepted', async (alg) => {
  const world = new World();
  const pair = await pairOf(alg, 'k');
  published = [pair];
  expect(await world.check(await world.sign(pair))).toMatchObject({ kind: 'valid' });
});

test.each([
  ['jwt-svid', 'valid', []],
  ['x509-svid', 'invalid', [expect.stringContaining('contains no public')]],
  ['enc', 'invalid', [expect.stringContaining('contains no public')]],
])('a key with "use": "%s" makes its tokens %s', async (use, kind, alarms) => {
  const world = new World();
  const pair = pairs[1] as Pair;
  published = [{ ...pair, jwk: { ...pair.jwk, use } }];
  expect(await world.check(await world.sign(pair))).toMatchObject({ kind });
  expect(world.verifier.keys.alarms.map(({ summary }) => summary)).toEqual(alarms);
});

test('a provider with an untrusted certificate is reported at startup', async () => {
  const { certificate, key } = await (await TestAuthority.create()).issue('node', 'provider');
  const provider = createSecureServer({ cert: certificate, key });
  await new Promise<void>((resolve) => provider.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void provider.close());
  const { keys } = new World(`https://127.0.0.1:${(provider.address() as AddressInfo).port}`).verifier;
  await keys.start();
  expect(keys.alarms.map(({ summary }) => summary)).toEqual([
    expect.stringMatching(/certificate is not trusted.*NODE_EXTRA_CA_CERTS/),
  ]);
});

test.each([
  ['JWT', 'valid'],
  ['application/at+JWT', 'valid'],
  ['logout+jwt', 'invalid'],
  ['application/secevent+jwt', 'invalid'],
])('a token of the type %s is %s', async (typ, kind) => {
  const world = new World();
  expect(await world.check(await world.sign(pairs[1] as Pair, {}, typ))).toMatchObject({ kind });
});

test.each([
  [['sign', 'verify'], 'valid'],
  [['encrypt'], 'invalid'],
])('a key with "key_ops": %j makes its tokens %s', async (uses, kind) => {
  const world = new World();
  const pair = pairs[1] as Pair;
  published = [{ ...pair, jwk: { ...pair.jwk, key_ops: uses } }];
  expect(await world.check(await world.sign(pair))).toMatchObject({ kind });
});

test('an unusable key does not end the search for a token without a key ID', async () => {
  const world = new World();
  const pair = { ...(pairs[0] as Pair), kid: undefined };
  const short = generateKeyPairSync('rsa', { modulusLength: 1024 }).publicKey.export({ format: 'jwk' });
  published = [{ ...pair, jwk: short }, pair];
  expect(await world.check(await world.sign(pair))).toMatchObject({ kind: 'valid' });
});

test('stops reading a key set at its limit', async () => {
  const { keys } = new World(`${url}/endless`).verifier;
  await keys.start();
  expect(keys.alarms.map(({ summary }) => summary)).toEqual([
    expect.stringContaining('more than 1048576 bytes'),
  ]);
});
