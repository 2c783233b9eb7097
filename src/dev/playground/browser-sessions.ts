/**
 * Under `kindred dev --secure`, the console server presents the developer's client certificate to the nodes,
 * so it must not serve every user of this machine. A browser proves that it belongs to the developer by
 * opening a link from the terminal. Each link works only once, so a used link in a log or in the browser's
 * history is worthless.
 *
 * The session's secret is not a cookie, because browsers send a host's cookies to all of its ports (RFC 6265,
 * 8.5). The console keeps the secret in local storage, which is separate for each port, and sends it in a
 * header.
 */

import { randomBytes, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';

/** The console uses the same names, in `console/src/api/token.ts`. */
export const sessionHeader = 'kindred-session';
const storageKey = 'kindred.session';

export class BrowserSessions {
  readonly #secret = newSecret();
  readonly #onSignIn: (nextPath: string) => void;
  #code = newSecret();

  constructor(onSignIn: (nextPath: string) => void) {
    this.#onSignIn = onSignIn;
  }

  get signInPath(): string {
    return `/sign-in/${this.#code}`;
  }

  isSignedIn({ headers }: IncomingMessage): boolean {
    return isSame(String(headers[sessionHeader]), this.#secret);
  }

  /** Responds to the current link with a page that signs the browser in. Returns false for any other request. */
  signIn({ url = '' }: IncomingMessage, response: ServerResponse): boolean {
    if (!isSame(url, this.signInPath)) return false;
    const script = `localStorage.setItem('${storageKey}', '${this.#secret}'); location.replace('/console/');`;
    response.writeHead(200, { 'content-type': 'text/html; charset=utf-8', 'cache-control': 'no-store' });
    response.end(`<!doctype html><title>Kindred</title><script>${script}</script>`);
    this.#code = newSecret();
    this.#onSignIn(this.signInPath);
    return true;
  }
}

function newSecret(): string {
  return randomBytes(16).toString('hex');
}

function isSame(given: string, expected: string): boolean {
  const [one, other] = [Buffer.from(given), Buffer.from(expected)];
  return one.length === other.length && timingSafeEqual(one, other);
}
