/** Parses connection strings. The `kindred` CLI uses this module too, so the module must not import anything. */

/** The nodes that a connection string names. */
export interface ParsedUrl {
  /** The addresses in the form `host:port`, in the given order. */
  readonly endpoints: readonly string[];
  /** True if the scheme is `kindreds://`. */
  readonly isTls: boolean;
  readonly region?: string;
  readonly failover?: readonly string[];
}

const DEFAULT_PORT = 7400;
const ADDRESS = /^(\[[0-9a-f.]*:[0-9a-f:.]*(?:%[\w.-]+)?\]|[\p{L}\p{N}_.-]+)(?::(\d{1,5}))?$/iu;

/**
 * Parses `kindred://host[:port],...`, `kindreds://host[:port],...` or `host:port,...`. In a URL, the port defaults to 7400, and the query
 * can set `region` and `failover`. Throws TypeError. The message never includes user information or the value of a query parameter,
 * because either could contain a secret.
 */
export function parseUrl(url: string): ParsedUrl {
  const [, text = url, query] =
    /^(.*:\/\/.*)\?((?:region|failover)=[\w.,-]+(?:&(?:region|failover)=[\w.,-]+)?)\s*$/s.exec(url) ?? [];
  if (/[@?#]/.test(text)) {
    throw new TypeError(
      `${queryProblem(url)}a Kindred URL cannot contain user information, a fragment, or a query other than ?region=eu&failover=us; to authenticate, use the token option or KINDRED_TOKEN`,
    );
  }
  const [, scheme, rest = ''] = /^(?:([a-z][a-z0-9+.-]*):\/\/)?(.*)$/is.exec(text.trim()) ?? [];
  if (scheme !== undefined && !/^kindreds?$/i.test(scheme))
    throw new TypeError(`unsupported URL scheme "${scheme}://": use kindred://, or kindreds:// for TLS`);
  const hosts = scheme === undefined ? rest : rest.replace(/\/$/, '');
  if (hosts.includes('/'))
    throw new TypeError('a Kindred URL cannot contain a path; use a URL such as kindred://a:7400,b:7400');
  const parameters = new URLSearchParams(query);
  const [region, failover] = ['region', 'failover'].map((name) => parameters.getAll(name).join(','));
  return {
    ...(region && { region }),
    ...(failover && { failover: failover.split(',') }),
    endpoints: hosts.split(',').map((address) => endpointOf(address.trim(), scheme !== undefined)),
    isTls: scheme?.toLowerCase() === 'kindreds',
  };
}

/** Returns a message prefix that names the first bad query parameter, or an empty string if no name is safe to print. */
function queryProblem(url: string): string {
  const query = /^[^@?#]*:\/\/[^@?#]*\?([^@#]*)$/.exec(url.trim())?.[1] ?? '';
  const seen = new Set<string>();
  for (const parameter of query.split('&')) {
    const [name = '', ...values] = parameter.split('=');
    if (name !== 'region' && name !== 'failover') {
      // Text without a value may be a bare token, possibly with base64 padding.
      return /^[\w.-]{1,32}=[^=]/.test(parameter) ? `unknown query parameter "${name}": ` : '';
    }
    if (!/^[\w.,-]+$/.test(values.join('='))) return `invalid query parameter "${name}": `;
    if (seen.has(name)) return `repeated query parameter "${name}": `;
    seen.add(name);
  }
  return '';
}

function endpointOf(address: string, isPortOptional: boolean): string {
  const [, host, port = isPortOptional ? DEFAULT_PORT : 0] = ADDRESS.exec(address) ?? [];
  if (host !== undefined && Number(port) >= 1 && Number(port) <= 65_535) return `${host}:${Number(port)}`;
  if (/^[0-9a-f.]*:[0-9a-f.]*:[0-9a-f:.]*$/i.test(address))
    throw new TypeError(`endpoint "${address}" must have its IPv6 address in brackets, such as [::1]:7400`);
  throw new TypeError(`endpoint "${address}" must be host:port, such as 127.0.0.1:7400`);
}
