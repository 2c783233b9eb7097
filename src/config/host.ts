/** Validates hosts in the configuration, in `--member` and in endpoints. */

import { isIPv4, isIPv6 } from 'node:net';

export function hostProblem(text: string): string | undefined {
  if (isIPv6(text)) return undefined;
  if (/^\[.*\]$/.test(text) && isIPv6(text.slice(1, -1))) return 'must be an address without brackets';
  if (/^[a-z][a-z0-9+.-]*:\/\//i.test(text))
    return 'must be a host name or an address, without a scheme such as http://';
  if (/^[^:]+:\d*$|^\[.*\]:\d*$/.test(text))
    return 'must be a host name or an address, without a port: ports have their own fields';
  if (!/^[A-Za-z0-9_.-]{1,253}$/.test(text)) return 'must be a host name or an address';
  if (/^\d+(\.\d+){3}$/.test(text) && !isIPv4(text))
    return 'looks like an IPv4 address, but each of its four numbers must be 0 to 255, without leading zeros';
  return undefined;
}

export function isAddress(host: string): boolean {
  return isIPv4(host) || isIPv6(host);
}

export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || (isIPv4(host) && host.startsWith('127.'));
}

export function isUrl(text: string): boolean {
  return /^https?:\/\//i.test(text);
}
