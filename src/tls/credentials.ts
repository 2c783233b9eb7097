/** Parses a node's certificate, private key and trusted CAs, and validates them together. */

import { constants, type X509Certificate } from 'node:crypto';
import { createSecureContext, type SecureContextOptions } from 'node:tls';
import { type Caller, callerOf } from './core/caller.ts';
import type { Life } from './core/certificate-life.ts';
import { certificatesIn, checkPrivateKey, normalizePem } from './pem.ts';

export interface CredentialFiles {
  /** The node's certificate, followed by any intermediates. */
  readonly certificate: string;
  readonly key: string;
  /** The CAs that clients and peers are verified against. */
  readonly ca: string | undefined;
}

/** The contents of the files. */
export type CredentialTexts = CredentialFiles;

export interface Credentials {
  readonly context: SecureContextOptions;
  /** The node's own certificate, followed by any issuer certificates that were found in the files. */
  readonly chain: readonly [ChainLink, ...ChainLink[]];
  /** The certificates in the CA file. */
  readonly authorities: readonly X509Certificate[];
  /** The certificate's subject. */
  readonly bearer: Caller;
  /** False if the certificate's extended key usage doesn't allow server authentication. */
  readonly allowsServerAuth: boolean;
}

export interface ChainLink {
  /** An `intermediate` comes from the certificate file, and an `authority` comes from the CA file. */
  readonly role: 'node' | 'intermediate' | 'authority';
  readonly subject: string;
  readonly life: Life;
}

const serverAuthOid = '1.3.6.1.5.5.7.3.1';

/** Allows TLS 1.3, and TLS 1.2 with the ciphers that HTTP/2 permits (RFC 9113, 9.2.2). */
const rules: SecureContextOptions = {
  minVersion: 'TLSv1.2',
  // Vault and cert-manager often provide only the issuing CA, without its root.
  allowPartialTrustChain: true,
  ciphers: [
    'TLS_AES_128_GCM_SHA256',
    'TLS_AES_256_GCM_SHA384',
    'TLS_CHACHA20_POLY1305_SHA256',
    'ECDHE-ECDSA-AES128-GCM-SHA256',
    'ECDHE-RSA-AES128-GCM-SHA256',
    'ECDHE-ECDSA-AES256-GCM-SHA384',
    'ECDHE-RSA-AES256-GCM-SHA384',
    'ECDHE-ECDSA-CHACHA20-POLY1305',
    'ECDHE-RSA-CHACHA20-POLY1305',
  ].join(':'),
  // Disable session tickets. A resumed session skips certificate verification, so it would work even after the client's CA is no
  // longer trusted.
  secureOptions: constants.SSL_OP_NO_TICKET | constants.SSL_OP_NO_RENEGOTIATION,
};

/** Throws an error that names the file if the credentials are invalid. */
export function credentialsOf(texts: CredentialTexts, files: CredentialFiles): Credentials {
  const cert = normalizePem(texts.certificate);
  const key = normalizePem(texts.key);
  const ca = texts.ca === undefined ? undefined : normalizePem(texts.ca);
  const [leaf, ...intermediates] = certificatesIn(cert, files.certificate);
  const authorities = ca === undefined ? [] : certificatesIn(ca, files.ca as string);
  checkPrivateKey(leaf, key, files);
  const context = { ...rules, cert, key, ca };
  try {
    createSecureContext(context);
  } catch (cause) {
    throw new Error(`${files.certificate} cannot be used: ${(cause as Error).message}`, { cause });
  }
  return {
    context,
    chain: chainOf(leaf, intermediates, authorities),
    authorities,
    bearer: callerOf('', leaf.subjectAltName),
    allowsServerAuth: leaf.keyUsage?.includes(serverAuthOid) ?? true,
  };
}

/**
 * Builds the certificate chain as OpenSSL does. It prefers trusted issuers. If an issuer has several certificates, it picks the one
 * that expires last.
 */
function chainOf(
  leaf: X509Certificate,
  intermediates: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
): Credentials['chain'] {
  const lastToExpireFirst = (certificates: readonly X509Certificate[]): X509Certificate[] =>
    certificates.toSorted((a, b) => b.validToDate.getTime() - a.validToDate.getTime());
  const isIssuedBy = (certificate: X509Certificate, issuer: X509Certificate): boolean =>
    certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
  const link = (role: ChainLink['role'], certificate: X509Certificate): ChainLink => ({
    role,
    subject: (certificate.subject ?? '').replaceAll('\n', ', '),
    life: lifeOf(certificate),
  });
  const candidates = [...lastToExpireFirst(authorities), ...lastToExpireFirst(intermediates)];
  const chain: [ChainLink, ...ChainLink[]] = [link('node', leaf)];
  for (let last = leaf; last === leaf || !isIssuedBy(last, last); ) {
    const index = candidates.findIndex((candidate) => isIssuedBy(last, candidate));
    if (index < 0) break;
    [last] = candidates.splice(index, 1) as [X509Certificate];
    chain.push(link(authorities.includes(last) ? 'authority' : 'intermediate', last));
  }
  return chain;
}

/** Returns true if a certificate that passed an earlier handshake still has a chain to one of the trusted CAs. */
export function isTrusted(presented: X509Certificate, { authorities }: Credentials): boolean {
  const intermediates: X509Certificate[] = [];
  for (let next = presented.issuerCertificate; next !== undefined; next = next.issuerCertificate)
    intermediates.push(next);
  return (
    authorities.some(({ raw }) => raw.equals(presented.raw)) ||
    chainOf(presented, intermediates, authorities).some(({ role }) => role === 'authority')
  );
}

export function lifeOf({ validFromDate, validToDate }: X509Certificate): Life {
  return { notBeforeMs: validFromDate.getTime(), notAfterMs: validToDate.getTime() };
}
