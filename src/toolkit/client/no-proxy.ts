/** Interprets `no_proxy` as curl and the AWS CLI do, for calls to nodes and to S3 alike. */

import { BlockList, isIP } from 'node:net';

/** Returns the entries of a `no_proxy` list, without brackets or a leading `.` or `*.`. */
export function noProxyEntries(list: string): string[] {
  const entries = list.toLowerCase().split(/[\s,]+/);
  return entries.map((entry) => entry.replace(/^\*?\.|[[\]]/g, '')).filter((entry) => entry !== '');
}

/** An entry is a host, a domain, `HOST:PORT`, a subnet or `*`. An IPv6 `host` has no brackets. */
export function bypassesProxy(entries: readonly string[], host: string, port: number): boolean {
  const name = host.toLowerCase();
  return entries.some(
    (entry) =>
      ['*', `${name}:${port}`].includes(entry) || `.${name}`.endsWith(`.${entry}`) || isInSubnet(name, entry),
  );
}

function isInSubnet(host: string, entry: string): boolean {
  const [, network = '', bits] = /^(.+)\/(\d+)$/.exec(entry) ?? [];
  const version = isIP(host);
  if (version === 0 || isIP(network) !== version || Number(bits) > (version === 4 ? 32 : 128)) return false;
  const family = version === 4 ? 'ipv4' : 'ipv6';
  const subnet = new BlockList();
  subnet.addSubnet(network, Number(bits), family);
  return subnet.check(host, family);
}
