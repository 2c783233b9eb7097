/**
 * Under `kindred dev --secure`, the console server presents your client certificate to the nodes, so it must not serve every user of
 * this machine. A browser proves that it belongs to you by opening a link from the terminal. Each link works only once, so a used link
 * in a log or in the browser's history is worthless.
 */

import { randomBytes, timingSafeEqual } from 'node:crypto';
import type { IncomingMessage, ServerResponse } from 'node:http';

export class BrowserSessions {
  /** Browsers share cookies between the ports of a host, so each cluster needs its own name. */
  readonly #cookieName: string;
  readonly #secret = newSecret();
  readonly #onSignIn: (nextPath: string) => void;
  #code = newSecret();

  constructor(port: number, onSignIn: (nextPath: string) => void) {
    this.#onSignIn = onSignIn;
    this.#cookieName = `kindred-dev-${port}`;
  }

  get signInPath(): string {
    return `/sign-in/${this.#code}`;
  }

  /** Returns whether the browser is signed in. A request for the current link signs it in. */
  admit({ url = '', headers }: IncomingMessage, response: ServerResponse): boolean {
    const expected = `${this.#cookieName}=${this.#secret}`;
    if (!isSame(url, this.signInPath))
      return (headers.cookie ?? '').split(';').some((cookie) => isSame(cookie.trim(), expected));
    response.setHeader('set-cookie', `${expected}; Path=/; HttpOnly; SameSite=Strict`);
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
