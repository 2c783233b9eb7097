/**
 * HTTP proxy support. Like other gRPC clients, the CLI honors the proxy environment variables, even though a user may have set them
 * only for a browser.
 */

import type { Socket } from 'node:net';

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

/** Returns undefined if calls to `endpoint` don't use a proxy. */
export async function proxyOf(endpoint: string): Promise<HttpProxy | undefined> {
  const variable = PROXY_VARIABLES.find((name) => process.env[name]);
  if (variable === undefined) return undefined;
  // Use gRPC's own functions so that no_proxy works as in other clients. They are slow to load, so load them on demand.
  const { getProxiedConnection, mapProxyName } = await import('@grpc/grpc-js/build/src/http_proxy.js');
  const { target, extraOptions } = mapProxyName({ scheme: 'dns', path: endpoint }, {});
  const address = target.path;
  if (address === endpoint) return undefined;
  return {
    variable,
    address,
    connect: async () => {
      const { hostname, port } = new URL(`tcp://${address}`);
      const host = hostname.replace(/^\[|\]$/g, '');
      const socket = await getProxiedConnection({ host, port: Number(port) }, extraOptions).catch(() => null);
      if (socket === null) throw new Error('cannot connect through the proxy');
      return socket;
    },
  };
}
