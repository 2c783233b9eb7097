/**
 * Resolves a command's endpoints and credentials from its flags, the environment, or a file of named clusters (like kubectl's
 * contexts).
 */

import type { X509Certificate } from 'node:crypto';
import { existsSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import type { ParsedUrl } from '../../../clients/typescript/src/url.ts';
import { readTextFile } from '../../config/text-file.ts';
import { checkPrivateKey, firstCertificateIn, normalizePem } from '../../tls/pem.ts';
import { expandHome } from '../home-path.ts';
import { type Terminal, UsageError } from '../output/terminal.ts';
import { parseEndpoints } from './endpoint-list.ts';
import type { ClientTls } from './secure-socket.ts';
import { type TokenSource, tokenSource } from './token-source.ts';

export interface TargetFlags {
  readonly endpoint: readonly string[];
  readonly cluster?: string;
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly token?: string;
}

export interface ConnectionSettings {
  readonly endpoints: readonly string[];
  /** The command's region followed by its failover regions. Empty if the command may use every endpoint. */
  readonly regions: readonly string[];
  /** Undefined for plaintext. */
  readonly tls: ClientTls | undefined;
  readonly token: TokenSource | undefined;
  /** Finds a cluster in the clusters file that has TLS settings for this endpoint. */
  readonly secureClusterAt: (endpoint: string) => Promise<string | undefined>;
}

/** An entry of the clusters file. Its paths are relative to the file's directory. */
interface NamedCluster extends Pick<TargetFlags, 'ca' | 'cert' | 'key' | 'token'> {
  readonly endpoints?: readonly string[];
}

interface ClustersFile {
  readonly default?: string;
  readonly clusters: Readonly<Record<string, NamedCluster>>;
}

const fileNames = ['ca', 'cert', 'key'] as const;
/** Selects the system trust store, for nodes with publicly signed certificates. */
const systemAuthorities = 'system';

/** Throws UsageError if a file is missing or invalid. */
export async function connectionSettings(
  flags: TargetFlags,
  environment: Terminal['environment'],
): Promise<ConnectionSettings> {
  const said = (name: string): string | undefined => environment[name] || undefined;
  const named = flags.cluster ?? said('KINDRED_CLUSTER');
  // With --cluster, ignore the environment, which may describe a different cluster.
  const usesEnvironment = flags.cluster === undefined;
  const endpoint = usesEnvironment ? said('KINDRED_ENDPOINT') : undefined;
  const files = Object.fromEntries(
    fileNames.map((name) => [
      name,
      flags[name] ?? (usesEnvironment ? said(`KINDRED_${name.toUpperCase()}`) : undefined),
    ]),
  ) as Pick<TargetFlags, (typeof fileNames)[number]>;
  const token = flags.token ?? (usesEnvironment ? said('KINDRED_TOKEN') : undefined);
  // Use the default cluster if no endpoint or TLS file is given. A token alone doesn't override it, because a token identifies the
  // caller rather than the cluster.
  const saysNothing =
    flags.endpoint.length === 0 &&
    endpoint === undefined &&
    fileNames.every((name) => files[name] === undefined);
  const cluster = named !== undefined || saysNothing ? await namedCluster(named, environment) : undefined;
  const given = flags.endpoint.length > 0 ? flags.endpoint : endpoint === undefined ? undefined : [endpoint];
  const url = parseEndpoints(given ?? cluster?.endpoints ?? []);
  const { endpoints, isTls } = url;
  // A cluster that uses TLS keeps using it when --endpoint selects one of its nodes.
  const defaults = isTls || hasTlsUrl(cluster) ? { ca: systemAuthorities } : {};
  const tls = readTls({ ...defaults, ...cluster, ...withoutUndefined(files) });
  const chosenToken = token ?? cluster?.token;
  return {
    endpoints,
    // The region variables apply only to KINDRED_ENDPOINT. This lets --endpoint reach a node in any region.
    regions: regionsOf(url, endpoint !== undefined && flags.endpoint.length === 0 ? environment : {}),
    tls,
    token: chosenToken === undefined ? undefined : tokenSource(chosenToken),
    secureClusterAt: (at) => secureClusterAt(at, environment),
  };
}

function regionsOf(url: ParsedUrl, environment: Terminal['environment']): readonly string[] {
  const region = environment['KINDRED_REGION'] || url.region;
  const listed = environment['KINDRED_FAILOVER'];
  const failover = listed ? listed.split(',').map((name) => name.trim()) : (url.failover ?? []);
  if (region === undefined && failover.length > 0)
    throw new UsageError('failover requires a region: add region=NAME to the URL, or set KINDRED_REGION');
  return region === undefined ? [] : [region, ...failover];
}

async function secureClusterAt(
  endpoint: string,
  environment: Terminal['environment'],
): Promise<string | undefined> {
  // This lookup only adds advice to a connection error. Ignore a missing or invalid file, so that the original error is reported.
  try {
    const { clusters } = await readClusters(clustersPath(environment));
    return Object.entries(clusters).find(
      ([, cluster]) =>
        cluster.endpoints !== undefined &&
        ((cluster.ca ?? cluster.cert) !== undefined || hasTlsUrl(cluster)) &&
        parseEndpoints(cluster.endpoints).endpoints.includes(endpoint),
    )?.[0];
  } catch {
    return undefined;
  }
}

function hasTlsUrl(cluster: NamedCluster | undefined): boolean {
  return cluster?.endpoints?.some((text) => /^\s*kindreds:/i.test(text)) === true;
}

/** Returns the named cluster, or the default cluster if `name` is undefined. */
async function namedCluster(
  name: string | undefined,
  environment: Terminal['environment'],
): Promise<NamedCluster | undefined> {
  const path = clustersPath(environment);
  if (!existsSync(path)) {
    if (name !== undefined) throw new UsageError(`unknown cluster "${name}": ${path} does not exist`);
    if (!environment['KINDRED_CLUSTERS']) return undefined;
    throw new UsageError(
      `KINDRED_CLUSTERS is set to ${path}, which does not exist; correct or unset the variable`,
    );
  }
  const { clusters, default: usual } = await readClusters(path);
  const chosen = name ?? usual;
  if (chosen === undefined) return undefined;
  const cluster = Object.hasOwn(clusters, chosen) ? clusters[chosen] : undefined;
  if (cluster === undefined) {
    throw new UsageError(
      `${path} has no cluster "${chosen}"; defined clusters: ${Object.keys(clusters).join(', ') || 'none'}`,
    );
  }
  const own = fileNames.flatMap((file) => {
    const value = cluster[file];
    if (value === undefined || value === systemAuthorities) return [];
    return [[file, resolve(dirname(path), expandHome(value))]];
  });
  const token = cluster.token?.startsWith('@')
    ? `@${resolve(dirname(path), expandHome(cluster.token.slice(1)))}`
    : cluster.token;
  return { ...cluster, ...Object.fromEntries(own), ...(token !== undefined && { token }) };
}

function clustersPath(environment: Terminal['environment']): string {
  const named = environment['KINDRED_CLUSTERS'];
  if (named) return expandHome(named);
  return resolve(environment['XDG_CONFIG_HOME'] || expandHome('~/.config'), 'kindred', 'clusters.yaml');
}

async function readClusters(path: string): Promise<ClustersFile> {
  // Loaded on demand, because most users have no clusters file.
  const [{ parse }, z, { invisibleCause }] = await Promise.all([
    import('yaml'),
    import('zod'),
    import('../../config/config-file.ts'),
  ]);
  const text = z.string().min(1);
  const form = z.strictObject({
    default: text.optional(),
    clusters: z.record(
      text,
      z.strictObject({
        endpoints: z
          .preprocess((one) => (typeof one === 'string' ? [one] : one), z.array(text).min(1))
          .optional(),
        ca: text.optional(),
        cert: text.optional(),
        key: text.optional(),
        token: text.optional(),
      }),
    ),
  });
  let yaml = '';
  let content: unknown;
  try {
    yaml = readTextFile(path);
    content = parse(yaml);
  } catch (cause) {
    throw new UsageError(
      invisibleCause(path, yaml) ?? `${path} cannot be read: ${(cause as Error).message}`,
      { cause },
    );
  }
  if (content === null)
    throw new UsageError(`${path} is empty; add a "clusters" section, or remove the file`);
  const checked = form.safeParse(content);
  if (checked.success) return checked.data as ClustersFile;
  const problems = checked.error.issues.map(
    ({ path: at, message }) => `${at.join('.') || 'the file'}: ${message}`,
  );
  throw new UsageError(invisibleCause(path, yaml) ?? `${path}: ${problems.join('; ')}`);
}

function readTls({ ca, cert, key }: NamedCluster): ClientTls | undefined {
  if (ca === undefined && cert === undefined && key === undefined) return undefined;
  if ((cert === undefined) !== (key === undefined)) {
    throw new UsageError(
      '--cert and --key must be used together: specify the client certificate and its private key',
    );
  }
  const authorities =
    ca === undefined || ca === systemAuthorities ? undefined : readCertificates(ca, '--ca').text;
  if (cert === undefined || key === undefined) return { ca: authorities, cert: undefined, key: undefined };
  const own = readCertificates(cert, '--cert');
  return forFlag('--key', () => {
    const text = readPem(key);
    checkPrivateKey(own.first, text, { certificate: cert, key });
    return { ca: authorities, cert: own.text, key: text };
  });
}

function readCertificates(
  path: string,
  flag: string,
): { readonly text: string; readonly first: X509Certificate } {
  return forFlag(flag, () => {
    const text = readPem(path);
    return { text, first: firstCertificateIn(text, path) };
  });
}

function readPem(path: string): string {
  return normalizePem(readTextFile(expandHome(path)));
}

/** Calls `read`, and rethrows any error as a UsageError that names the flag. */
function forFlag<Result>(flag: string, read: () => Result): Result {
  try {
    return read();
  } catch (cause) {
    throw new UsageError(`${flag}: ${(cause as Error).message}`, { cause });
  }
}

function withoutUndefined(files: NamedCluster): NamedCluster {
  return Object.fromEntries(Object.entries(files).filter(([, value]) => value !== undefined));
}
