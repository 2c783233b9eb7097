/**
 * Creates a CA and issues certificates (RFC 5280) with ECDSA P-256, which every TLS library supports. The X.509 library is large,
 * so only the commands that create certificates load this file.
 */

// @peculiar/x509 requires this import to come first.
import 'reflect-metadata';
import { createPrivateKey, KeyObject, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  type Extension,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';
import { type Bearer, bearerUri } from './core/bearer.ts';

/** A certificate and its private key, both as PEM. */
export interface KeyPair {
  readonly certificate: string;
  readonly key: string;
}

export interface Validity {
  readonly notBefore: Date;
  readonly notAfter: Date;
}

const algorithm = { name: 'ECDSA', namedCurve: 'P-256' };
const signingAlgorithm = { name: 'ECDSA', hash: 'SHA-256' };

/** Creates a cluster's CA. The subject includes the date, so that operators can tell an old CA from a new one. */
export async function createAuthority(cluster: string, validity: Validity): Promise<KeyPair> {
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  const day = validity.notBefore.toISOString().slice(0, 10);
  const certificate = await X509CertificateGenerator.createSelfSigned({
    name: [{ O: [cluster] }, { CN: [`Kindred authority of ${day}`] }],
    keys,
    signingAlgorithm,
    ...validity,
    extensions: [
      new BasicConstraintsExtension(true, 0, true),
      new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      await SubjectKeyIdentifierExtension.create(keys.publicKey),
    ],
  });
  return pem(certificate, keys.privateKey);
}

export function clusterOf(authority: KeyPair): string | undefined {
  return new X509Certificate(authority.certificate).subjectName.getField('O')[0];
}

/** `hosts` are the names and addresses that clients use to reach a node. */
export async function issueCertificate(
  authority: KeyPair,
  bearer: Bearer,
  hosts: readonly string[],
  validity: Validity,
): Promise<KeyPair> {
  const issuer = new X509Certificate(authority.certificate);
  const keys = await webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
  // A node acts both as a server and as a client of its peers.
  const usages = [
    ExtendedKeyUsage.clientAuth,
    ...(bearer.kind === 'node' ? [ExtendedKeyUsage.serverAuth] : []),
  ];
  const extensions: Extension[] = [
    new BasicConstraintsExtension(false, undefined, true),
    new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
    new ExtendedKeyUsageExtension(usages),
    new SubjectAlternativeNameExtension([
      ...hosts.map((host) => ({ type: isIP(host) === 0 ? ('dns' as const) : ('ip' as const), value: host })),
      { type: 'url', value: bearerUri(bearer) },
    ]),
    await SubjectKeyIdentifierExtension.create(keys.publicKey),
    await AuthorityKeyIdentifierExtension.create(issuer.publicKey),
  ];
  const certificate = await X509CertificateGenerator.create({
    subject: [{ O: [bearer.cluster] }, { CN: [bearer.name] }],
    issuer: issuer.subjectName,
    publicKey: keys.publicKey,
    signingKey: await signingKey(authority.key),
    signingAlgorithm,
    ...validity,
    extensions,
  });
  return pem(certificate, keys.privateKey);
}

async function signingKey(key: string): Promise<webcrypto.CryptoKey> {
  const der = createPrivateKey(key).export({ type: 'pkcs8', format: 'der' });
  return await webcrypto.subtle.importKey('pkcs8', der, algorithm, false, ['sign']);
}

function pem(certificate: X509Certificate, key: webcrypto.CryptoKey): KeyPair {
  return {
    certificate: `${certificate.toString('pem')}\n`,
    key: KeyObject.from(key).export({ type: 'pkcs8', format: 'pem' }) as string,
  };
}
