/** Validates combinations of TLS settings. */

import type { TlsConfig } from './config.ts';
import type { Problem } from './problem.ts';
import type { RawConfig } from './settings.ts';

type TlsField = keyof RawConfig['tls'];

/** Reports conflicts between two settings. Each message describes the first setting. */
export function checkTls(tls: TlsConfig, problems: Problem[]): void {
  const { certificate, key, ca, clients, clientCertificates } = tls;

  const add = (field: TlsField, other: TlsField, message: string): void => {
    problems.push({ paths: [field, other].map((name) => ['tls', name]), message });
  };
  if (certificate === undefined && key !== undefined) {
    add('key', 'certificate', 'is set without tls.certificate: set the matching certificate');
  }
  if (certificate !== undefined && key === undefined) {
    add('certificate', 'key', 'is set without tls.key: set the file that contains its private key');
  }
  for (const field of ['clients', 'metrics', 'peers'] as const) {
    if (tls[field] === 'off' || certificate !== undefined) continue;
    const message = `is ${tls[field]}, but there is no tls.certificate: create one with "kindred certs"`;
    add(field, 'certificate', message);
  }
  if (tls.peers !== 'off' && certificate !== undefined && ca === undefined) {
    add('peers', 'ca', `is ${tls.peers}, but tls.ca is not set: a CA is needed to verify other nodes`);
  }
  if (clientCertificates === 'off') return;
  if (ca === undefined) {
    const message = `is ${clientCertificates}, but tls.ca is not set: a CA is needed to verify clients`;
    add('client_certificates', 'ca', message);
  }
  if (clientCertificates === 'required' && clients === 'off') {
    const message = 'is required, but tls.clients is off, so clients cannot present a certificate';
    add('client_certificates', 'clients', message);
  }
}
