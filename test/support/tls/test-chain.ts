/** Certificate chains as other issuers produce them: with intermediates, and with any extended key usage. */

import 'reflect-metadata';
import { KeyObject, webcrypto } from 'node:crypto';
import {
  BasicConstraintsExtension,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  SubjectAlternativeNameExtension,
  X509CertificateGenerator,
} from '@peculiar/x509';
import type { KeyPair } from '../../../src/tls/issue-certificate.ts';

export interface ChainCertificate extends KeyPair {
  readonly name: string;
  readonly signingKey: webcrypto.CryptoKey;
}

interface ChainOptions {
  /** If omitted, the certificate is self-signed. */
  readonly issuer?: ChainCertificate;
  /** Days from now until it expires. Default 365. */
  readonly until?: number;
  /** If set, the certificate is for the node `name` at 127.0.0.1. Otherwise it is a CA certificate. */
  readonly usages?: readonly ('serverAuth' | 'clientAuth')[];
}

const dayMs = 24 * 60 * 60 * 1000;

export async function chainCertificate(
  name: string,
  { issuer, until = 365, usages }: ChainOptions = {},
): Promise<ChainCertificate> {
  const keys = await webcrypto.subtle.generateKey({ name: 'ECDSA', namedCurve: 'P-256' }, true, [
    'sign',
    'verify',
  ]);
  const certificate = await X509CertificateGenerator.create({
    subject: `CN=${name}`,
    issuer: `CN=${issuer?.name ?? name}`,
    publicKey: keys.publicKey,
    signingKey: issuer?.signingKey ?? keys.privateKey,
    signingAlgorithm: { name: 'ECDSA', hash: 'SHA-256' },
    notBefore: new Date(Date.now() - 100 * dayMs),
    notAfter: new Date(Date.now() + until * dayMs),
    extensions:
      usages === undefined
        ? [new BasicConstraintsExtension(true, undefined, true)]
        : [
            new ExtendedKeyUsageExtension(usages.map((usage) => ExtendedKeyUsage[usage])),
            new SubjectAlternativeNameExtension([
              { type: 'ip', value: '127.0.0.1' },
              { type: 'url', value: `kindred://test/node/${name}` },
            ]),
          ],
  });
  return {
    name,
    signingKey: keys.privateKey,
    certificate: `${certificate.toString('pem')}\n`,
    key: KeyObject.from(keys.privateKey).export({ type: 'pkcs8', format: 'pem' }) as string,
  };
}

/** Variants of the same PEM text, as saved by editors and shells or copied from YAML. */
export const pemVariants: readonly (readonly [name: string, save: (pem: string) => Buffer])[] = [
  ['UTF-16 with CRLF', (pem) => Buffer.from(`\ufeff${pem.replaceAll('\n', '\r\n')}`, 'utf16le')],
  ['indented', (pem) => Buffer.from(pem.replace(/^/gm, '    '))],
  ['CR line endings', (pem) => Buffer.from(pem.replaceAll('\n', '\r'))],
  ['one line', (pem) => Buffer.from(pem.replaceAll('\n', ' '))],
  [
    'concatenated files with byte-order marks',
    (pem) => Buffer.from(pem.replace(/\n?-----BEGIN/g, '\ufeff-----BEGIN')),
  ],
];
