/** The bearer token. It stays in this tab's session storage, so it never appears in a URL and is gone when the tab closes. */

const storageKey = 'kindred.token';

export function storedToken(): string | undefined {
  return sessionStorage.getItem(storageKey) ?? undefined;
}

export function storeToken(token: string | undefined): void {
  if (token === undefined) sessionStorage.removeItem(storageKey);
  else sessionStorage.setItem(storageKey, token);
}
