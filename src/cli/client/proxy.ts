/** The HTTP proxy that carries calls. gRPC takes one from the environment, which people who set it for browsers forget. */

import type { Socket } from 'node:net';

/** The variables that gRPC reads, in its order. */
const PROXY_VARIABLES = ['grpc_proxy', 'https_proxy', 'http_proxy'] as const;

export interface HttpProxy {
  /** The environment variable that names it. */
  readonly variable: string;
  /** `host:port`. */
  readonly address: string;
  /** Connects to the endpoint through it. */
  connect(): Promise<Socket>;
}

/** The proxy that carries calls to `endpoint`. Undefined when they go directly. */
export async function proxyOf(endpoint: string): Promise<HttpProxy | undefined> {
  const variable = PROXY_VARIABLES.find((name) => process.env[name]);
  if (variable === undefined) return undefined;
  // gRPC's own functions, so that no_proxy means the same as for other clients. Loaded only here, because they bring much along.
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
      if (socket === null) throw new Error('the proxy did not connect');
      return socket;
    },
  };
}
