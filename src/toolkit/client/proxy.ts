/**
 * HTTP proxy support. Like other gRPC clients, the CLI honors the proxy environment variables, even though a user may have set them
 * only for a browser.
 */

import type { Socket } from 'node:net';
import { unescape as percentDecoded } from 'node:querystring';
import { bypassesProxy, noProxyEntries } from './no-proxy.ts';

/** The variables that gRPC reads, in order of precedence. */
const PROXY_VARIABLES = ['grpc_proxy', 'https_proxy', 'http_proxy'] as const;

export interface HttpProxy {
  /** The environment variable that configured the proxy. */
  readonly variable: string;
  /** `host:port`. */
  readonly address: string;
  /** Opens a tunnel to the endpoint. */
  connect(): Promise<Socket>;
}

/** Returns the variable that lists the hosts to reach directly. As in gRPC, `no_grpc_proxy` takes precedence. */
export function noProxyVariable(): string {
  return ['no_grpc_proxy', 'no_proxy', 'NO_PROXY'].find((name) => process.env[name]) ?? 'no_proxy';
}

/** Returns undefined if calls to the endpoint at `host` and `port` don't use a proxy. */
export function proxyOf(
  endpoint: string,
  { host, port }: { host: string; port: number },
): HttpProxy | undefined {
  const variable = PROXY_VARIABLES.find((name) => process.env[name]);
  if (variable === undefined) return undefined;
  if (bypassesProxy(noProxyEntries(process.env[noProxyVariable()] ?? ''), host, port)) return undefined;
  const url = URL.parse(process.env[variable] ?? '');
  if (url?.protocol !== 'http:') {
    // Don't print the value, which may contain a password.
    process.emitWarning(
      `${variable} is ignored, because it is not a URL such as http://proxy.example.com:3128`,
    );
    return undefined;
  }
  const proxy = { host: url.hostname.replace(/^\[|\]$/g, ''), port: Number(url.port || 80) };
  const login = percentDecoded(url.password === '' ? url.username : `${url.username}:${url.password}`);
  return {
    variable,
    address: `${url.hostname}:${proxy.port}`,
    connect: async () => {
      // gRPC is slow to load, so load it on demand.
      const { getProxiedConnection } = await import('@grpc/grpc-js/build/src/http_proxy.js');
      const socket = await getProxiedConnection(proxy, {
        'grpc.http_connect_target': `dns:${endpoint}`,
        ...(login !== '' && { 'grpc.http_connect_creds': login }),
      }).catch(() => null);
      if (socket === null) throw new Error('cannot connect through the proxy');
      return socket;
    },
  };
}
