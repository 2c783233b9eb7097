/** A node serves other hosts only with TLS and authenticated callers, unless it has the setting `insecure`. */

import { type AccessPolicy, isSubject } from '../core/cluster-map/access-policy.ts';
import { type Config, ownMember } from './config.ts';
import { ConfigError } from './config-error.ts';
import { isLoopback } from './host.ts';

type Ports = Pick<Config, 'insecure' | 'listen' | 'tls'>;

const insecureAdvice =
  'To let anyone who can reach the node read and change all data, add --insecure or the setting "insecure: true". ' +
  'A running cluster needs that until all its nodes and clients have certificates (docs/operating/security.md)';

function mustBeSecure({ insecure, listen: { host, aliases = [] } }: Ports): boolean {
  return !insecure && ![host, ...aliases].every(isLoopback);
}

/** Throws ConfigError if a port would accept plaintext from other hosts. */
export function requireTls(config: Config): void {
  if (!mustBeSecure(config)) return;
  const { tls, http, listen } = config;
  const { clientPort, peerPort, httpPort } = ownMember(config);
  const plain = (['clients', 'peers', 'metrics'] as const).filter((name) => tls[name] !== 'required');
  if (plain.length === 0) return;
  const ports = [
    ...(plain.includes('clients') ? [`client port ${clientPort}`] : []),
    ...(plain.includes('peers') ? [`peer port ${peerPort}`] : []),
    ...(plain.includes('metrics') || (http.api && plain.includes('clients'))
      ? [`HTTP port ${httpPort}`]
      : []),
  ];
  const list = (items: readonly string[]): string => new Intl.ListFormat('en').format(items);
  const fix =
    tls.certificate === undefined
      ? 'run "kindred certs init --config FILE", and set tls.certificate, tls.key, tls.ca and "tls.client_certificates: required"'
      : `set ${tls.ca === undefined ? 'tls.ca, and set ' : ''}${list(plain.map((name) => `tls.${name}`))} to required`;
  throw new ConfigError([
    `the ${list(ports)} on ${listen.host} would serve other hosts without TLS. To secure the node, ${fix}. ${insecureAdvice}`,
  ]);
}

/**
 * Returns true if the TLS handshake admits callers without a certificate, so that the node must check the credentials of each request.
 * That check applies in every access mode, because an administrator can change the mode while the node runs.
 */
export function requiresCredentials(config: Ports): boolean {
  const { clients, clientCertificates } = config.tls;
  return mustBeSecure(config) && clients === 'required' && clientCertificates !== 'required';
}

/** Throws ConfigError if no client could authenticate, either with a certificate or with a token. */
export function requireAuthentication(config: Config, policy: AccessPolicy | undefined): void {
  if (!requiresCredentials(config) || config.tls.clientCertificates !== 'off') return;
  // An administrator can stop enforcing permissions while the nodes run, and they must still be able to restart.
  if (policy !== undefined && (policy.mode === 'enforce' || acceptsTokens(config, policy))) return;
  const { clientPort, httpPort } = ownMember(config);
  throw new ConfigError([
    `the client port ${clientPort} and HTTP port ${httpPort} on ${config.listen.host} would serve other hosts without authenticating them, ` +
      'because tls.client_certificates is off and the cluster has no access tokens. To secure the node, set ' +
      `tls.client_certificates to required, or to optional if some clients use access tokens. ${insecureAdvice}`,
  ]);
}

function acceptsTokens({ access }: Config, { tokens, identities }: AccessPolicy): boolean {
  return (
    tokens.length > 0 ||
    (access.jwt !== undefined && identities.some(({ certificates }) => certificates.some(isSubject)))
  );
}
