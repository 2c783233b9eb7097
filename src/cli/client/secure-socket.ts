/** TLS towards a node, and what went wrong with it, for people. */

import { isIP, type Socket } from 'node:net';
import { connect, getCACertificates, type TLSSocket } from 'node:tls';
import { certificateProblem } from '../../core/tls/certificate-problem.ts';
import { tlsFailureText } from '../../tls/tls-failure.ts';

/** What a client trusts and shows, as PEM. */
export interface ClientTls {
  /** Authorities of the nodes' certificates. `undefined`: those that this machine trusts. */
  readonly ca: string | undefined;
  readonly cert: string | undefined;
  readonly key: string | undefined;
}

/** Speaks TLS on a socket that may still be connecting. `endpoint` is `host:port`, and the node's certificate must name the host. */
export function secureSocket(socket: Socket, endpoint: string, tls: ClientTls): TLSSocket {
  const host = hostOf(endpoint);
  return connect({
    socket,
    host,
    // RFC 6066 has no addresses here.
    servername: isIP(host) === 0 ? host : '',
    ALPNProtocols: ['h2'],
    minVersion: 'TLSv1.2',
    // By default, Node trusts only its bundled list and NODE_EXTRA_CA_CERTS, and ignores the trust store of the machine.
    ca: tls.ca ?? [...getCACertificates('default'), ...getCACertificates('system')],
    // The file may contain only the issuing CA, without its root.
    allowPartialTrustChain: tls.ca !== undefined,
    cert: tls.cert,
    key: tls.key,
  });
}

interface HostError extends NodeJS.ErrnoException {
  readonly cert?: { readonly subjectaltname?: string };
}

/** Why no connection came about, and what to do. `undefined`: the reason has nothing to do with TLS. */
export function secureFailureText(error: HostError, endpoint: string): string | undefined {
  if (error.code !== undefined && certificateProblem(error.code) === 'wrong-host') {
    const names = [...(error.cert?.subjectaltname ?? '').matchAll(/(?:DNS|IP Address):([^,\s]+)/g)];
    return (
      `the certificate of the node is for ${names.map(([, name]) => name).join(', ') || 'no host'}, and not for ${hostOf(endpoint)}: ` +
      'name the node as its certificate does, or make one with "kindred certs node ID --host HOST"'
    );
  }
  const text = tlsFailureText(error, Date.now());
  if (text === undefined) return undefined;
  if (text.includes('plain text')) {
    return `${text}: leave --ca, --cert and --key out, or set up TLS on the node`;
  }
  if (text.includes('another use')) return `${text}: make one with "kindred certs node ID"`;
  return text.includes('not trusted') ? `${text}: name the authority of the cluster with --ca` : text;
}

function hostOf(endpoint: string): string {
  return new URL(`tcp://${endpoint}`).hostname.replace(/^\[|\]$/g, '');
}
