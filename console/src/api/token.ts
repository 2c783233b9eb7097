/** The bearer token. It stays in this tab's session storage, so it never appears in a URL and is gone when the tab closes. */

import { rootPath } from './root.ts';

/** One host can serve several clusters under different prefixes, and each must get only its own token. */
const storageKey = `kindred.token${rootPath}`;

export function storedToken(): string | undefined {
  return sessionStorage.getItem(storageKey) ?? undefined;
}

export function storeToken(token: string | undefined): void {
  if (token === undefined) sessionStorage.removeItem(storageKey);
  else sessionStorage.setItem(storageKey, token);
}

/** Returns the headers that identify the user. The sign-in link of `kindred dev --secure` stores the session. */
export function credentialHeaders(): Record<string, string> {
  const token = storedToken();
  const session = localStorage.getItem('kindred.session');
  return {
    ...(token !== undefined && { authorization: `Bearer ${token}` }),
    ...(session !== null && { 'kindred-session': session }),
  };
}
