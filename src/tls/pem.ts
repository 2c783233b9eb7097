/** Parses certificates and private keys in PEM format (RFC 7468). Every error names the file. */

import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { shellWord } from '../core/shell-words.ts';

/**
 * Rewrites PEM text in the strict layout that OpenSSL requires. PEM that was copied out of a YAML file or a web page is often indented or
 * joined into one line, and concatenated files may lack a line break or have a byte-order mark between them.
 */
export function normalizePem(text: string): string {
  const trimmed = text.split('\n').map((line) => line.trim());
  return trimmed
    .join('\n')
    .replace(
      /-----BEGIN ([A-Z0-9 ]+)-----([A-Za-z0-9+/=\s]+)-----END \1-----\s*/g,
      (_block, label: string, body: string) =>
        `-----BEGIN ${label}-----\n${body.replace(/\s/g, '').replace(/.{1,64}/g, '$&\n')}-----END ${label}-----\n`,
    );
}

/** Returns all certificates in the text, and throws if there is none. */
export function certificatesIn(text: string, file: string): readonly [X509Certificate, ...X509Certificate[]] {
  const blocks = text.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  // Check for an unterminated block. Otherwise a truncated file would silently lose some of its certificates.
  if (blocks.length !== text.split('-----BEGIN CERTIFICATE-----').length - 1) {
    throw new Error(`${file} is corrupt or was not written completely`);
  }
  if (blocks.length === 0) throw new Error(`${file} contains no certificate in PEM format`);
  try {
    return blocks.map((block) => new X509Certificate(block)) as [X509Certificate];
  } catch (cause) {
    throw new Error(`${file} is corrupt: ${(cause as Error).message}`, { cause });
  }
}

/** Returns the first certificate in the text, and doesn't validate the rest. */
export function firstCertificateIn(text: string, file: string): X509Certificate {
  try {
    return new X509Certificate(text);
  } catch {
    return certificatesIn(text, file)[0];
  }
}

/** Throws unless the text contains an unencrypted private key that matches the certificate. */
export function checkPrivateKey(
  certificate: X509Certificate,
  text: string,
  files: { readonly certificate: string; readonly key: string },
): void {
  if (!certificate.checkPrivateKey(keyIn(text, files.key))) {
    throw new Error(`${files.key} does not belong to ${files.certificate}`);
  }
}

function keyIn(text: string, file: string): KeyObject {
  if (/BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: 4,ENCRYPTED/.test(text)) {
    throw new Error(
      `${file} is protected by a passphrase; decrypt it with: openssl pkey -in ${shellWord(file)} -out decrypted.key`,
    );
  }
  try {
    return createPrivateKey(text);
  } catch (cause) {
    throw new Error(`${file} contains no private key in PEM format`, { cause });
  }
}
