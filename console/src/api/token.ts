/** The bearer token. It stays in this tab's session storage, so it never appears in a URL and is gone when the tab closes. */

import { useSyncExternalStore } from 'react';
import { queryClient } from './query-client.ts';
import { rootPath } from './root.ts';

/** One host can serve several clusters under different prefixes, and each must get only its own token. */
const storageKey = `kindred.token${rootPath}`;

export function storedToken(): string | undefined {
  return sessionStorage.getItem(storageKey) ?? undefined;
}

export function storeToken(token: string | undefined): void {
  if (token === undefined) sessionStorage.removeItem(storageKey);
  else sessionStorage.setItem(storageKey, token);
  followToken();
}

/** The token with which the data in memory was loaded. */
let shownToken = storedToken();
const listeners = new Set<() => void>();

/** Drops the data of the previous identity. This must not take a reload, because the node may be unreachable. */
function followToken(): void {
  if (storedToken() === shownToken) return;
  shownToken = storedToken();
  queryClient.clear();
  for (const listener of listeners) listener();
}

// The Back button restores a page with its memory, and a later page may have signed out.
addEventListener('pageshow', followToken);

function subscribe(listener: () => void): () => void {
  listeners.add(listener);
  return () => void listeners.delete(listener);
}

export function useToken(): string | undefined {
  return useSyncExternalStore(subscribe, () => shownToken);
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
