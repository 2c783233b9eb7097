/** Turns OpenSSL's certificate error codes into readable messages. */

import { isValidAt, type Life } from './certificate-life.ts';

export type CertificateProblem =
  | 'untrusted'
  | 'expired'
  | 'not-yet-valid'
  | 'wrong-use'
  | 'wrong-host'
  | 'other';

const problems: ReadonlyMap<string, CertificateProblem> = new Map([
  ['UNABLE_TO_GET_ISSUER_CERT', 'untrusted'],
  ['UNABLE_TO_GET_ISSUER_CERT_LOCALLY', 'untrusted'],
  ['UNABLE_TO_VERIFY_LEAF_SIGNATURE', 'untrusted'],
  ['SELF_SIGNED_CERT_IN_CHAIN', 'untrusted'],
  ['DEPTH_ZERO_SELF_SIGNED_CERT', 'untrusted'],
  ['CERT_SIGNATURE_FAILURE', 'untrusted'],
  ['CERT_UNTRUSTED', 'untrusted'],
  ['CERT_REJECTED', 'untrusted'],
  ['CERT_HAS_EXPIRED', 'expired'],
  ['CERT_NOT_YET_VALID', 'not-yet-valid'],
  ['INVALID_PURPOSE', 'wrong-use'],
  ['ERR_TLS_CERT_ALTNAME_INVALID', 'wrong-host'],
]);

/** Returns undefined if the code isn't about a certificate. */
export function certificateProblem(code: string): CertificateProblem | undefined {
  return (
    problems.get(code) ?? (/^(CERT|CRL|INVALID_CA|PATH_LENGTH|HOSTNAME)/.test(code) ? 'other' : undefined)
  );
}

/**
 * Returns a phrase that follows "the certificate". `life` is the validity period of the leaf certificate, which may be valid even
 * if an issuer's certificate isn't.
 */
export function problemText(
  problem: CertificateProblem,
  code: string,
  life: Life | undefined,
  nowMs: number,
): string {
  const time = (ms: number): string => `${new Date(ms).toISOString().slice(0, 19)}Z`;
  const isOwn = life !== undefined && !isValidAt(life, nowMs);
  const clock = `the local time is ${time(nowMs)}`;
  switch (problem) {
    case 'untrusted':
      return 'is signed by an untrusted certificate authority';
    case 'expired':
      return isOwn
        ? `expired at ${time(life.notAfterMs)}, and ${clock}`
        : `has expired, or its CA has expired: ${clock}`;
    case 'not-yet-valid':
      return isOwn
        ? `is not valid until ${time(life.notBeforeMs)}, and ${clock}: compare the clocks`
        : `or its CA is not valid yet: ${clock}, so compare the clocks`;
    case 'wrong-use':
      return 'was issued for another purpose';
    case 'wrong-host':
      return 'does not name this host';
    case 'other':
      return `is not accepted (${code})`;
  }
}
