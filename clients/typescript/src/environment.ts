/** Reads connection settings from the same environment variables as the `kindred` CLI. */

import { readFileSync } from 'node:fs';
import { homedir } from 'node:os';
import type { TlsOptions } from './endpoints.ts';

interface Settings {
  readonly region?: string | undefined;
  readonly failover?: readonly string[] | undefined;
  readonly tls?: TlsOptions | undefined;
  readonly token?: string | (() => string) | undefined;
}

/** How often a token file is read again. Kubernetes and Vault rotate these files while a program runs. */
const TOKEN_REFRESH_MS = 1000;

/** Returns the connection string and the other settings. Those in `given` take precedence. Throws TypeError. */
export function settingsFromEnvironment(
  environment: Readonly<Record<string, string | undefined>>,
  given: Settings,
): Settings & { readonly url: string } {
  const variable = (name: string): string | undefined => environment[`KINDRED_${name}`] || undefined;
  const url = variable('ENDPOINT');
  if (url === undefined && variable('CLUSTER') !== undefined) {
    throw new TypeError(
      'KINDRED_CLUSTER is set, but only the kindred command reads clusters.yaml; set KINDRED_ENDPOINT to the addresses of that cluster',
    );
  }
  const ca = given.tls?.ca === undefined ? variable('CA') : undefined;
  const [cert, key] = given.tls?.cert === undefined ? [variable('CERT'), variable('KEY')] : [];
  if ((cert === undefined) !== (key === undefined))
    throw new TypeError('KINDRED_CERT and KINDRED_KEY must be set together');
  const tls = {
    ca: ca === undefined || ca === 'system' ? given.tls?.ca : readPem('KINDRED_CA', ca),
    cert: cert === undefined ? given.tls?.cert : readPem('KINDRED_CERT', cert),
    key: key === undefined ? given.tls?.key : readPem('KINDRED_KEY', key),
  };
  return {
    url: url ?? '127.0.0.1:7400',
    tls: (given.tls ?? ca ?? cert) === undefined ? undefined : tls,
    region: given.region ?? variable('REGION'),
    failover:
      given.failover ??
      variable('FAILOVER')
        ?.split(',')
        .map((name) => name.trim()),
    token: given.token ?? tokenOf(variable('TOKEN')),
  };
}

function tokenOf(value: string | undefined): Settings['token'] {
  if (value === undefined) return undefined;
  if (!value.startsWith('@')) return validToken(value);
  const read = (): string => validToken(readText('KINDRED_TOKEN', value.slice(1)));
  let token = read();
  let readMs = performance.now();
  return () => {
    if (performance.now() - readMs < TOKEN_REFRESH_MS) return token;
    readMs = performance.now();
    try {
      token = read();
    } catch {
      // The file may be briefly missing or empty during rotation, so keep the previous token. A node rejects it if it has expired.
    }
    return token;
  };
}

function validToken(text: string): string {
  const token = text.trim();
  if (/^[!-~]+$/.test(token)) return token;
  throw new TypeError('KINDRED_TOKEN: the token must be one line of printable ASCII without spaces');
}

function readPem(variable: string, path: string): Buffer {
  // Don't put a private key in the error message about a missing file.
  if (path.includes('-----BEGIN'))
    throw new TypeError(`${variable} must be the path of a PEM file, not its contents`);
  const text = readText(variable, path);
  if (!text.includes('-----BEGIN')) throw new TypeError(`${variable}: ${path} is not a PEM file`);
  return Buffer.from(text);
}

function readText(variable: string, path: string): string {
  try {
    return readFileSync(path.replace(/^~(?=[/\\])/, homedir), 'utf8').replace(/^\uFEFF/, '');
  } catch (cause) {
    throw new TypeError(`${variable}: cannot read ${path}: ${(cause as Error).message}`, { cause });
  }
}
