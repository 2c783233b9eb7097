/**
 * Protects a server from the web pages that its users visit. Any page can send requests to loopback or to a private network, and
 * with DNS rebinding it can also read the responses. Clients other than browsers send no Origin, so only the Host check affects them.
 */

import type { IncomingMessage, ServerResponse } from 'node:http';
import { isIP } from 'node:net';
import { Rejection } from './problem.ts';

export interface BrowserGuardOptions {
  /** Returns the accepted host names, which may start with `*.`. IP addresses and `localhost` are always accepted. */
  readonly hosts: () => readonly string[];
  readonly origins: readonly string[];
}

const exposedHeaders = [
  ...['ETag', 'Retry-After', 'WWW-Authenticate', 'Allow', 'Traceparent'],
  ...['Grpc-Status', 'Grpc-Message', 'Grpc-Status-Details-Bin'],
  ...['Context', 'Metadata', 'Content-Type', 'Expires', 'Kind', 'Versions', 'Existed'].map(
    (name) => `Kindred-${name}`,
  ),
].join(', ');

export class BrowserGuard {
  readonly #hosts: () => readonly string[];
  readonly #origins: ReadonlySet<string>;
  /** Caches the last Host header that was an IP address or `localhost`, because those are always accepted. */
  #lastAddress: string | undefined;

  constructor({ hosts, origins }: BrowserGuardOptions) {
    this.#hosts = hosts;
    this.#origins = new Set(origins);
  }

  /** Checks that the request is addressed to this server. Apply it to every request, including those for static files. */
  checkHost({ headers: { host } }: IncomingMessage): Rejection | undefined {
    // Browsers always send a Host header.
    if (host === undefined || host === this.#lastAddress) return undefined;
    const [, address, text] = /^(?:\[([\da-f:.]+)\]|([\w.-]+?)\.?)(?::\d*)?$/.exec(host.toLowerCase()) ?? [];
    const name = address ?? text;
    if (name === undefined) return new Rejection(400, 'the Host header is not a valid host name', 'Host');
    if (name === 'localhost' || isIP(name) !== 0) {
      this.#lastAddress = host;
      return undefined;
    }
    if (this.#hosts().some((pattern) => matches(name, pattern.toLowerCase()))) return undefined;
    return new Rejection(
      403,
      `the host "${name}" is not a known name of this node. To allow it, add it to http.allowed_hosts`,
      'Host',
    );
  }

  /** Checks that an API request doesn't come from a foreign page. Adds the CORS headers if the page's origin is allowed. */
  checkOrigin({ headers }: IncomingMessage, response: ServerResponse): Rejection | undefined {
    const { origin, host, 'sec-fetch-site': site } = headers;
    if (this.#origins.size > 0) response.setHeader('Vary', 'Origin');
    if (origin === undefined) {
      if (site === undefined || site === 'same-origin' || site === 'none') return undefined;
      const problem =
        'another website cannot link to or embed this URL. Open it directly, or use fetch from an origin in http.allowed_origins';
      return new Rejection(403, problem, 'Sec-Fetch-Site');
    }
    if (this.#origins.has(origin)) {
      response.setHeader('Access-Control-Allow-Origin', origin);
      response.setHeader('Access-Control-Expose-Headers', exposedHeaders);
      return undefined;
    }
    // A proxy may change the scheme and the Host header, so prefer Sec-Fetch-Site, which a page can't forge.
    const isOwn =
      site === undefined
        ? origin === `http://${host}` || origin === `https://${host}`
        : site === 'same-origin';
    if (isOwn && origin !== 'null') return undefined;
    return new Rejection(
      403,
      `requests from the origin "${origin}" are not allowed. To allow them, add the origin to http.allowed_origins`,
      'Origin',
    );
  }
}

/** Responds to a CORS preflight request that has passed `checkOrigin`. Returns false for any other request. */
export function servePreflight({ method, headers }: IncomingMessage, response: ServerResponse): boolean {
  if (method !== 'OPTIONS' || headers['access-control-request-method'] === undefined) return false;
  response.writeHead(204, {
    'Access-Control-Allow-Methods': 'GET, HEAD, POST, PUT, PATCH, DELETE',
    // The wildcard doesn't cover Authorization.
    'Access-Control-Allow-Headers': headers['access-control-request-headers'] ?? 'Authorization',
    'Access-Control-Max-Age': '600',
  });
  response.end();
  return true;
}

function matches(name: string, pattern: string): boolean {
  return pattern.startsWith('*.') ? name.endsWith(pattern.slice(1)) : name === pattern.replace(/\.$/, '');
}
