/** Closes a connection once the certificate that it presented has expired, or its CA is no longer trusted. */

import type { X509Certificate } from 'node:crypto';
import type { Socket } from 'node:net';
import { type Credentials, isTrusted } from './credentials.ts';

interface Presented {
  readonly certificate: X509Certificate;
  readonly notAfterMs: number;
  /** The CAs that were last found to vouch for the certificate. */
  ca: Credentials['context']['ca'];
}

export class CertifiedConnections {
  readonly #open = new Map<Socket, Presented>();

  add(socket: Socket, certificate: X509Certificate, { context }: Credentials): void {
    this.#open.set(socket, { certificate, notAfterMs: certificate.validToDate.getTime(), ca: context.ca });
    socket.once('close', () => this.#open.delete(socket));
  }

  /** Calls `report` with the reason for each connection that it closes. */
  closeInvalid(current: Credentials, nowMs: number, report: (socket: Socket, reason: string) => void): void {
    // Many connections share a certificate, and verifying its signatures is slow.
    const verified = new Set<string>();
    for (const [socket, presented] of this.#open) {
      const { certificate, notAfterMs, ca } = presented;
      const isExpired = nowMs > notAfterMs;
      if (!isExpired && ca === current.context.ca) continue;
      if (!isExpired && (verified.has(certificate.fingerprint256) || isTrusted(certificate, current))) {
        verified.add(certificate.fingerprint256);
        presented.ca = current.context.ca;
        continue;
      }
      report(socket, isExpired ? 'its certificate has expired' : 'its CA is no longer in tls.ca');
      socket.destroy();
    }
  }
}
