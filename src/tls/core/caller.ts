/** The subject of a peer's verified certificate. */

import { type Bearer, parseBearerUri } from './bearer.ts';

export interface Caller {
  /** Empty if the subject has no common name. */
  readonly commonName: string;
  /** The subject alternative names (RFC 5280, 4.2.1.6). */
  readonly names: AlternativeNames;
  /** The node or client that `kindred certs` issued the certificate to. */
  readonly bearer: Bearer | undefined;
}

export interface AlternativeNames {
  readonly dns: readonly string[];
  readonly uris: readonly string[];
  readonly addresses: readonly string[];
}

/** The arguments are in the format of Node's `X509Certificate`. */
export function callerOf(commonName: string, alternativeNames: string | undefined): Caller {
  const names = parseAlternativeNames(alternativeNames ?? '');
  const bearers = names.uris.flatMap((uri) => parseBearerUri(uri) ?? []);
  return { commonName, names, bearer: bearers[0] };
}

/** Parses `DNS:n1, IP Address:10.0.0.1, URI:kindred://prod/node/n1`. Ambiguous names are quoted as JSON strings. */
export function parseAlternativeNames(text: string): AlternativeNames {
  const names = { dns: [] as string[], uris: [] as string[], addresses: [] as string[] };
  for (const [, kind, quoted, plain] of text.matchAll(
    /([A-Za-z ]+):(?:("(?:[^"\\]|\\.)*")|([^,]*))(?:, |$)/g,
  )) {
    const value = quoted === undefined ? (plain as string) : (JSON.parse(quoted) as string);
    if (kind === 'DNS') names.dns.push(value);
    else if (kind === 'URI') names.uris.push(value);
    else if (kind === 'IP Address') names.addresses.push(value);
  }
  return names;
}
