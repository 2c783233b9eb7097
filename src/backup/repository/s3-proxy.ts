/** Translates `https_proxy`, `http_proxy` and `no_proxy` for Node.js, which accepts fewer forms than curl and the AWS CLI do. */

import type { ProxyEnv } from 'node:http';
import { bypassesProxy, noProxyEntries } from '../../toolkit/client/no-proxy.ts';
import { type Terminal, UsageError } from '../../toolkit/output/terminal.ts';

export interface ProxySettings {
  /** The option for an agent. It also applies to the SDK's requests for a role's credentials. */
  readonly proxyEnv?: ProxyEnv;
  /** The URL of the proxy for this server, without its credentials. */
  readonly proxy?: string | undefined;
}

/** Throws UsageError if the proxy for `server` can't be used. */
export function proxySettings(
  environment: Terminal['environment'],
  server: URL,
  nodeVersion: string = process.versions.node,
): ProxySettings {
  const variable = (name: string): string =>
    (environment[name] || environment[name.toUpperCase()] || '').trim();
  const name = server.protocol === 'https:' ? 'https_proxy' : 'http_proxy';
  if (variable(name) === '') return {};
  const host = server.hostname.replace(/[[\]]/g, '');
  const exempt = noProxyEntries(variable('no_proxy'));
  const isExempt = bypassesProxy(exempt, host, Number(server.port || (name === 'https_proxy' ? 443 : 80)));
  const url = URL.parse(variable(name).includes('://') ? variable(name) : `http://${variable(name)}`);
  const hasSupport = supportsProxies(nodeVersion);
  if (!hasSupport || url === null || !['http:', 'https:'].includes(url.protocol)) {
    // Don't print the value, which may contain a password.
    const reason = hasSupport
      ? 'it is not a URL such as http://proxy.example.com:3128'
      : 'proxies require Node.js 22.21, 24.5 or later';
    if (isExempt) return {};
    throw new UsageError(
      `${name} can't be used, because ${reason}. To connect directly, unset it, or add ${host} to no_proxy`,
    );
  }
  // Node.js decodes the credentials, and would throw if a percent sign weren't part of an escape sequence.
  const href = url.href.replace(/%(?![\da-f]{2})/gi, '%25');
  const hosts = [...exempt.flatMap((entry) => [entry, `.${entry}`]), ...(isExempt ? [host] : [])];
  return { proxyEnv: { [name]: href, no_proxy: hosts.join(',') }, proxy: isExempt ? undefined : url.origin };
}

function supportsProxies(nodeVersion: string): boolean {
  const [major = 0, minor = 0] = nodeVersion.split('.').map(Number);
  return major > 24 || (major === 24 && minor >= 5) || (major === 22 && minor >= 21);
}
