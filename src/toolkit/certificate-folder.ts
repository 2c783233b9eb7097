/** A directory with a cluster's CA and the certificates that it has signed: `ca.crt`, `ca.key`, `n1.crt`, `n1.key`. */

import { X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { isIPv6 } from 'node:net';
import { basename, dirname, join } from 'node:path';
import type { Bearer } from '../tls/core/bearer.ts';
import type { KeyPair, Validity } from '../tls/issue-certificate.ts';
import { UsageError } from './output/terminal.ts';
import { WorkDirectory } from './work-directory.ts';

export interface PairPaths {
  readonly certificate: string;
  readonly key: string;
}

export interface IssueOptions {
  readonly days: number;
  /** True to overwrite existing files. */
  readonly force: boolean;
}

export const authorityName = 'ca';
/** Every node certificate covers these hosts, so that local clients can connect. */
const localHosts = ['localhost', '127.0.0.1', '::1'];
const dayMs = 24 * 60 * 60 * 1000;
/** Certificates are backdated by this much, so that they are also valid on machines whose clocks are behind. */
const behindMs = 60 * 60 * 1000;

export function pairPaths(folder: string, name: string): PairPaths {
  return { certificate: join(folder, `${name}.crt`), key: join(folder, `${name}.key`) };
}

/** Creates a cluster's CA in `folder`, and returns its expiration time. */
export async function initAuthority(
  folder: string,
  cluster: string,
  { days, force }: IssueOptions,
): Promise<Date> {
  const paths = pairPaths(folder, authorityName);
  if (!force && isTaken(paths)) {
    throw new UsageError(
      `${paths.certificate} already exists. --force replaces it, which invalidates all certificates that it has signed`,
    );
  }
  const { createAuthority } = await import('../tls/issue-certificate.ts');
  const validity = validityOf(days);
  await writePair(paths, await createAuthority(cluster, validity), force);
  return validity.notAfter;
}

export interface Issued {
  readonly paths: PairPaths;
  readonly bearer: Bearer;
  readonly hosts: readonly string[];
  readonly notAfter: Date;
}

/** Issues a node or client certificate with the CA in `folder`. If `hosts` is empty, a renewal reuses the node's existing hosts. */
export async function issueInto(
  folder: string,
  { kind, name }: Pick<Bearer, 'kind' | 'name'>,
  hosts: readonly string[],
  { days, force }: IssueOptions,
): Promise<Issued> {
  const paths = pairPaths(folder, name);
  if (name === authorityName)
    throw new UsageError(`the name "${name}" is reserved for the CA; choose another name`);
  const isRenewal = isTaken(paths);
  if (isRenewal && !force) {
    throw new UsageError(`${paths.certificate} already exists. --force replaces it`);
  }
  const authority = readAuthority(folder);
  const { clusterOf, issueCertificate } = await import('../tls/issue-certificate.ts');
  const cluster = clusterOf(authority);
  if (cluster === undefined) {
    throw new UsageError(
      `the CA in ${folder} was not created by "kindred certs init"; issue certificates with the tools that created it`,
    );
  }
  const bearer = { kind, name, cluster };
  const named = kind === 'client' ? [] : [name, ...(hosts.length > 0 || !isRenewal ? hosts : hostsOf(paths))];
  const valid = kind === 'client' ? [] : [...new Set([...localHosts, ...named])];
  const validity = validityOf(days);
  const authorityEnd = new X509Certificate(authority.certificate).validToDate;
  const notAfter = new Date(Math.min(authorityEnd.getTime(), validity.notAfter.getTime()));
  await writePair(paths, await issueCertificate(authority, bearer, valid, { ...validity, notAfter }), force);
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
        ? `${folder} has no CA: create one with "kindred certs init --cluster-id ID", where ID is your cluster.id, or specify its directory with --folder`
        : `cannot read the CA: ${message}`,
      { cause },
    );
  }
}

function hostsOf({ certificate }: PairPaths): readonly string[] {
  const names = new X509Certificate(readFileSync(certificate)).subjectAltName ?? '';
  return [...names.matchAll(/(?:DNS|IP Address):([^,\s]+)/g)].map(([, host]) =>
    // Node.js prints all eight groups of an IPv6 address, so convert it to the short form.
    isIPv6(host as string) ? new URL(`http://[${host}]`).hostname.slice(1, -1) : (host as string),
  );
}

function isTaken({ certificate, key }: PairPaths): boolean {
  return existsSync(certificate) || existsSync(key);
}

/**
 * Writes each file atomically, readable only by its owner. A node may read the files between the two writes. It then finds that the
 * key doesn't match the certificate, and keeps using its current certificate.
 */
async function writePair(paths: PairPaths, pair: KeyPair, force: boolean): Promise<void> {
  const { certificate, key } = paths;
  const parent = dirname(certificate);
  mkdirSync(parent, { recursive: true, mode: 0o700 });
  const takenOver = `another command is writing ${certificate} at the same time`;
  await WorkDirectory.use({ parent, subject: basename(certificate), takenOver }, async (work) => {
    // Another command may have written the files while this one was generating its key. A key alone doesn't count, because this
    // command has just fenced the other one, which can no longer add the certificate.
    if (!force && existsSync(certificate))
      throw new UsageError(`${certificate} already exists. --force replaces it`);
    writeFileSync(join(work.path, basename(key)), pair.key, { mode: 0o600 });
    writeFileSync(join(work.path, basename(certificate)), pair.certificate, { mode: 0o600 });
    await work.publish(basename(key));
    await work.publish(basename(certificate));
  });
}
