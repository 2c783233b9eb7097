/** The settings of TLS: what may stand in the file, what it means, and which settings contradict each other. */

import * as z from 'zod';
import { isLoopback } from './host.ts';

/** Whether a port asks the other side for something: never, only if the other side has it, or always. */
export type Requirement = 'off' | 'optional' | 'required';

export type PeerRequirement = Requirement | 'preferred';

/**
 * These settings [enable TLS](docs/operating/security.md). All files are in PEM format. Kindred replaces `{id}` in a path with the node's
 * ID, so that all nodes can share one configuration file.
 */
export interface TlsConfig {
  /**
   * The file with the node's certificate, followed by any intermediate certificates. Without a certificate, no port uses TLS.
   * @default none
   */
  readonly certificate: string | undefined;
  /**
   * The file with the certificate's private key.
   * @default none
   */
  readonly key: string | undefined;
  /**
   * The file with the root or intermediate CAs that sign the certificates of nodes and clients. It can hold several CAs, for example
   * during a rotation.
   * @default none
   */
  readonly ca: string | undefined;
  /**
   * Whether the client port uses TLS: `off`, `optional` or `required`. `optional` also accepts plaintext, which is useful while clients
   * migrate.
   * @default `required` with a certificate, otherwise `off`
   */
  readonly clients: Requirement;
  /**
   * Whether clients must present a certificate: `off`, `optional` or `required`. `optional` verifies a certificate if the client presents
   * one.
   */
  readonly clientCertificates: Requirement;
  /**
   * Whether `/metrics` uses TLS: `off`, `optional` or `required`. It uses the same certificates as the client port. `/healthz` and
   * `/readyz` stay open to all callers.
   * @default the value of `tls.clients`
   */
  readonly metrics: Requirement;
  /**
   * Whether nodes use mutual TLS with each other. To enable it in a running cluster, move all nodes from `off` through each of these
   * steps: `optional` accepts TLS but connects in plaintext, `preferred` accepts plaintext but connects with TLS, and `required` allows
   * only TLS.
   * @default `required` with a certificate and `tls.ca`, otherwise `off`
   */
  readonly peers: PeerRequirement;
  /**
   * The URI or DNS name that a node's certificate must contain, such as `{id}.db.example.com`. Kindred replaces `{cluster}` and `{id}`
   * with the IDs of the cluster and the node. The default matches the certificates from `kindred certs`.
   */
  readonly nodeName: string;
  /** How often the node checks the files for changes. New connections use the new files. */
  readonly reloadMs: number;
}

/** The section as the file has it. */
export interface RawTls {
  readonly certificate?: string | undefined;
  readonly key?: string | undefined;
  readonly ca?: string | undefined;
  readonly clients?: Requirement | undefined;
  readonly client_certificates: Requirement;
  readonly metrics?: Requirement | undefined;
  readonly peers?: PeerRequirement | undefined;
  readonly node_name: string;
  readonly reload_ms: number;
}

const path = () => z.string().min(1);
const requirement = () => z.enum(['off', 'optional', 'required']);

export const tlsShape: z.ZodType<RawTls> = z.strictObject({
  certificate: path().optional(),
  key: path().optional(),
  ca: path().optional(),
  clients: requirement().optional(),
  client_certificates: requirement().default('off'),
  metrics: requirement().optional(),
  peers: z.enum(['off', 'optional', 'preferred', 'required']).optional(),
  node_name: path().includes('{id}').default('kindred://{cluster}/node/{id}'),
  reload_ms: z.int().min(10).max(3_600_000).default(10_000),
});

/** `resolve` turns a path as it was written into the path that is meant. */
export function completeTls(
  raw: RawTls,
  node: string,
  resolve: (field: string, path: string) => string,
): TlsConfig {
  const resolved = (field: 'certificate' | 'key' | 'ca'): string | undefined => {
    const text = raw[field];
    return text === undefined ? undefined : resolve(field, text.replaceAll('{id}', node));
  };
  const clients = raw.clients ?? (raw.certificate === undefined ? 'off' : 'required');
  return {
    certificate: resolved('certificate'),
    key: resolved('key'),
    ca: resolved('ca'),
    clients,
    clientCertificates: raw.client_certificates,
    metrics: raw.metrics ?? clients,
    peers: raw.peers ?? (raw.certificate === undefined || raw.ca === undefined ? 'off' : 'required'),
    nodeName: raw.node_name,
    reloadMs: raw.reload_ms,
  };
}

/** Two settings that contradict each other. The message is about the first. */
export interface TlsProblem {
  readonly fields: readonly [keyof RawTls, keyof RawTls];
  readonly message: string;
}

export function tlsProblems(tls: TlsConfig): readonly TlsProblem[] {
  const { certificate, key, ca, clients, clientCertificates } = tls;
  const problems: TlsProblem[] = [];
  const add = (field: keyof RawTls, other: keyof RawTls, message: string): void => {
    problems.push({ fields: [field, other], message });
  };
  if (certificate === undefined && key !== undefined) {
    add('key', 'certificate', 'is set without tls.certificate: name the certificate that it belongs to');
  }
  if (certificate !== undefined && key === undefined) {
    add('certificate', 'key', 'is set without tls.key: name the file with its private key');
  }
  for (const field of ['clients', 'metrics', 'peers'] as const) {
    if (tls[field] === 'off' || certificate !== undefined) continue;
    const message = `is ${tls[field]}, but there is no tls.certificate: make one with "kindred certs"`;
    add(field, 'certificate', message);
  }
  if (tls.peers !== 'off' && certificate !== undefined && ca === undefined) {
    add('peers', 'ca', `is ${tls.peers}, but tls.ca names no authority to check the other nodes with`);
  }
  if (clientCertificates === 'off') return problems;
  if (ca === undefined) {
    const message = `is ${clientCertificates}, but tls.ca names no authority to check them with`;
    add('client_certificates', 'ca', message);
  }
  if (clientCertificates === 'required' && clients === 'off') {
    const message = 'is required, but tls.clients is off, so that no client can show one';
    add('client_certificates', 'clients', message);
  }
  return problems;
}

/** The ports on which other machines may speak plain text. */
export function plainPorts({
  listen,
  tls,
}: {
  readonly listen: { readonly host: string };
  readonly tls: TlsConfig;
}): readonly string[] {
  if (isLoopback(listen.host)) return [];
  return [...(tls.clients === 'required' ? [] : ['client']), ...(tls.peers === 'required' ? [] : ['peer'])];
}
