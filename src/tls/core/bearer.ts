/**
 * The node or client that a certificate was issued to. It is stored as a URI in the subject alternative names (RFC 5280, 4.2.1.6),
 * because a host name can't distinguish a node from a client on the same host.
 */

export interface Bearer {
  readonly kind: 'node' | 'client';
  readonly cluster: string;
  /** The node ID or client name. */
  readonly name: string;
}

/** Returns a URI such as `kindred://prod/node/n1`. */
export function bearerUri({ kind, cluster, name }: Bearer): string {
  return `kindred://${cluster}/${kind}/${name}`;
}

export function clientNameProblem(name: string): string | undefined {
  return /^[a-zA-Z0-9]([a-zA-Z0-9._-]{0,62}[a-zA-Z0-9])?$/.test(name)
    ? undefined
    : 'must be 1 to 64 of a-z, A-Z, 0-9, ., _ and -, and begin and end with a letter or digit';
}

export function parseBearerUri(uri: string): Bearer | undefined {
  const [, cluster, kind, name] = /^kindred:\/\/([^/]+)\/(node|client)\/([^/]+)$/.exec(uri) ?? [];
  if (cluster === undefined || name === undefined) return undefined;
  return { kind: kind as Bearer['kind'], cluster, name };
}
