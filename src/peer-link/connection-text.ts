/** Translates the gRPC library's connection errors into short, readable messages. */

const meanings: readonly (readonly [RegExp, string])[] = [
  [/\bECONNREFUSED\b/, 'connection refused'],
  [/\b(ETIMEDOUT|connect timed out)\b/i, 'the connection attempt timed out'],
  [/\b(EHOSTUNREACH|ENETUNREACH|EHOSTDOWN|ENETDOWN)\b/, 'no route to host'],
  [/\b(ENOTFOUND|EAI_AGAIN)\b|^Name resolution failed/, 'the host name cannot be resolved'],
  [/\b(ECONNRESET|EPIPE)\b/, 'the connection was reset'],
  [/^Connection dropped/, 'the connection was lost'],
  [/keepalive/i, 'a keepalive ping timed out'],
];

/** Returns a short reason. An unrecognized error keeps its text, minus the library's boilerplate. */
export function connectionText(details: string): string {
  for (const [words, meaning] of meanings) if (words.test(details)) return meaning;
  const text = details
    .replace(/\.?\s*Resolution note:\s*$/, '')
    .replace(/^No connection established\. Last error: (?:Error: )?(?=.)/, 'no connection: ');
  return /^no connection: (null|undefined)?$/.test(text) ? 'no connection' : text;
}
