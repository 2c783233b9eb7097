/** A folder with the authority of a cluster and the certificates that it has signed: `ca.crt`, `ca.key`, `n1.crt`, `n1.key`. */

import { X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { isIPv6 } from 'node:net';
import { join } from 'node:path';
import type { Bearer } from '../core/tls/bearer.ts';
import type { KeyPair, Validity } from '../tls/issue-certificate.ts';
import { UsageError } from './output/terminal.ts';

/** Where the certificate and the key of `name` are. */
export interface PairPaths {
  readonly certificate: string;
  readonly key: string;
}

export interface IssueOptions {
  readonly days: number;
  /** Replaces what is there. */
  readonly force: boolean;
}

export const authorityName = 'ca';
/** Everybody on the node's own machine reaches it under these. */
const localHosts = ['localhost', '127.0.0.1', '::1'];
const dayMs = 24 * 60 * 60 * 1000;
/** Certificates are valid from this much earlier on, for machines whose clocks are behind. */
const behindMs = 60 * 60 * 1000;

export function pairPaths(folder: string, name: string): PairPaths {
  return { certificate: join(folder, `${name}.crt`), key: join(folder, `${name}.key`) };
}

/** Makes the authority of a cluster in `folder`. Returns when it ends. */
export async function initAuthority(
  folder: string,
  cluster: string,
  { days, force }: IssueOptions,
): Promise<Date> {
  const paths = pairPaths(folder, authorityName);
  if (!force && isTaken(paths)) {
    throw new UsageError(
      `${paths.certificate} exists, and was left as it is. --force replaces it, and nobody will accept the certificates that it has signed any more`,
    );
  }
  const { createAuthority } = await import('../tls/issue-certificate.ts');
  const validity = validityOf(days);
  writePair(paths, await createAuthority(cluster, validity));
  return validity.notAfter;
}

/** A certificate that was made, for people. */
export interface Issued {
  readonly paths: PairPaths;
  readonly bearer: Bearer;
  readonly hosts: readonly string[];
  readonly notAfter: Date;
}

/** Makes a certificate for a node or a client with the authority in `folder`. A node that gets a new one keeps its hosts unless others are named. */
export async function issueInto(
  folder: string,
  { kind, name }: Pick<Bearer, 'kind' | 'name'>,
  hosts: readonly string[],
  { days, force }: IssueOptions,
): Promise<Issued> {
  const paths = pairPaths(folder, name);
  if (name === authorityName) throw new UsageError(`"${name}" is the name of the authority: choose another`);
  const isRenewal = isTaken(paths);
  if (isRenewal && !force) {
    throw new UsageError(`${paths.certificate} exists, and was left as it is. --force replaces it`);
  }
  const authority = readAuthority(folder);
  const { clusterOf, issueCertificate } = await import('../tls/issue-certificate.ts');
  const cluster = clusterOf(authority);
  if (cluster === undefined) {
    throw new UsageError(
      `${folder} holds an authority that "kindred certs init" did not make: use your own tools for it`,
    );
  }
  const bearer = { kind, name, cluster };
  const named = kind === 'client' ? [] : [name, ...(hosts.length > 0 || !isRenewal ? hosts : hostsOf(paths))];
  const valid = kind === 'client' ? [] : [...new Set([...localHosts, ...named])];
  const validity = validityOf(days);
  const authorityEnd = new X509Certificate(authority.certificate).validToDate;
  const notAfter = new Date(Math.min(authorityEnd.getTime(), validity.notAfter.getTime()));
  writePair(paths, await issueCertificate(authority, bearer, valid, { ...validity, notAfter }));
  return { paths, bearer, hosts: valid, notAfter };
}

function validityOf(days: number): Validity {
  const now = Math.floor(Date.now() / 1000) * 1000;
  return { notBefore: new Date(now - behindMs), notAfter: new Date(now + days * dayMs) };
}

function readAuthority(folder: string): KeyPair {
  const paths = pairPaths(folder, authorityName);
  try {
    return { certificate: readFileSync(paths.certificate, 'utf8'), key: readFileSync(paths.key, 'utf8') };
  } catch (cause) {
    const { code, message } = cause as NodeJS.ErrnoException;
    throw new UsageError(
      code === 'ENOENT'
        ? `${folder} has no authority yet: make one with "kindred certs init", or name its folder with --folder`
        : `the authority cannot be read: ${message}`,
      { cause },
    );
  }
}

/** The hosts of the certificate that is replaced. */
function hostsOf({ certificate }: PairPaths): readonly string[] {
  const names = new X509Certificate(readFileSync(certificate)).subjectAltName ?? '';
  return [...names.matchAll(/(?:DNS|IP Address):([^,\s]+)/g)].map(([, host]) =>
    // Node writes all eight groups of an IPv6 address.
    isIPv6(host as string) ? new URL(`http://[${host}]`).hostname.slice(1, -1) : (host as string),
  );
}

function isTaken({ certificate, key }: PairPaths): boolean {
  return existsSync(certificate) || existsSync(key);
}

/** Each file appears whole, and only its owner may read it. A node that reads one new and one old file keeps what it had until both are new. */
function writePair({ certificate, key }: PairPaths, pair: KeyPair): void {
  mkdirSync(join(certificate, '..'), { recursive: true, mode: 0o700 });
  for (const [path, text] of [
    [key, pair.key],
    [certificate, pair.certificate],
  ] as const) {
    const unfinished = `${path}.new`;
    writeFileSync(unfinished, text, { mode: 0o600 });
    renameSync(unfinished, path);
  }
}
