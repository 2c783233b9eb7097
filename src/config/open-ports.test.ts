import { expect, test } from 'vitest';
import { type AccessPolicy, openAccess } from '../core/cluster-map/access-policy.ts';
import type { Config } from './config.ts';
import { requireAuthentication, requiresCredentials, requireTls } from './open-ports.ts';
import { parseConfig } from './parse-config.ts';

function parse(text: string, host = '10.0.0.1'): Config {
  return parseConfig({ file: { name: 'k.yaml', text: `members: [{ id: n1, host: "${host}" }]\n${text}\n` } })
    .config;
}

const pair = 'certificate: a.crt, key: a.key';
const files = `${pair}, ca: ca.crt`;

test('only a loopback address or the setting insecure allows plaintext', () => {
  for (const host of ['127.0.0.1', '127.1.2.3', '::1', 'localhost']) {
    expect(() => requireTls(parse('', host))).not.toThrow();
    expect(() => requireTls(parse('listen: { host: 0.0.0.0 }', host))).toThrow('on 0.0.0.0 would serve');
  }
  for (const host of ['10.0.0.1', '2001:db8::1', 'n1.example.com', 'localhost.example.com']) {
    expect(() => requireTls(parse('', host))).toThrow('--insecure');
    expect(() => requireTls(parse('insecure: true', host))).not.toThrow();
    expect(() => requireTls(parse(`tls: { ${files} }`, host))).not.toThrow();
  }
});

test.for([
  ['', /the client port 7400, peer port 7500, and HTTP port 7600 on .* "kindred certs init --config FILE"/],
  [`tls: { ${pair} }`, /the peer port 7500 on .* set tls.ca, and set tls.peers to required/],
  [`tls: { ${files}, peers: preferred }`, /the peer port 7500 on .* set tls.peers to required/],
  [`tls: { ${files}, metrics: "off" }`, /the HTTP port 7600 on .* set tls.metrics to required/],
  [
    `tls: { ${files}, clients: optional, metrics: required }`,
    /the client port 7400 on .* set tls.clients to/,
  ],
  [
    `tls: { ${files}, clients: optional, metrics: required }\nhttp: { api: true }`,
    /the client port 7400 and HTTP port 7600 on /,
  ],
] as const)('names the open ports and the fix: %s', ([text, message]) => {
  expect(() => requireTls(parse(text))).toThrow(message);
});

test('without client certificates, a node starts only in a cluster that uses access control', () => {
  const config = parse(`tls: { ${files} }`);
  const listed: AccessPolicy = {
    ...openAccess,
    identities: [{ name: 'shop', roles: [], certificates: ['jwt:shop'] }],
  };
  for (const policy of [undefined, openAccess, { ...openAccess, mode: 'report' } as const, listed])
    expect(() => requireAuthentication(config, policy)).toThrow('set tls.client_certificates to required');
  expect(() => requireAuthentication(config, { ...openAccess, mode: 'enforce' })).not.toThrow();
  const jwt = 'access: { jwt: { issuer: "https://login.example.com", audience: kindred, keys: keys.json } }';
  expect(() => requireAuthentication(parse(`tls: { ${files} }\n${jwt}`), listed)).not.toThrow();
  for (const other of [
    parse(`tls: { ${files}, client_certificates: optional }`),
    parse(`tls: { ${files}, client_certificates: required }`),
    parse(`tls: { ${files} }\ninsecure: true`),
    parse(`tls: { ${files} }`, '127.0.0.1'),
  ])
    expect(() => requireAuthentication(other, openAccess)).not.toThrow();
});

test("a name's second address counts, even if its first is a loopback address", () => {
  const config = parse(`tls: { ${files} }`, '127.0.1.1');
  expect(requiresCredentials(config)).toBe(false);
  expect(requiresCredentials({ ...config, listen: { ...config.listen, aliases: ['2001:db8::1'] } })).toBe(
    true,
  );
});
