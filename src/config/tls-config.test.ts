import { expect, test } from 'vitest';
import type { Config } from './config.ts';
import { ConfigError } from './config-error.ts';
import { parseConfig } from './parse-config.ts';

function parse(text: string): Config {
  return parseConfig({ file: { name: 'k.yaml', text: `${text}\n` } }).config;
}

const pair = 'certificate: a.crt, key: a.key';

test('a certificate enables TLS on the client and metrics ports', () => {
  expect(parse('{}').tls).toMatchObject({ clients: 'off', metrics: 'off', clientCertificates: 'off' });
  expect(parse(`tls: { ${pair} }`).tls).toMatchObject({
    certificate: 'a.crt',
    key: 'a.key',
    ca: undefined,
    clients: 'required',
    metrics: 'required',
    clientCertificates: 'off',
  });
  expect(parse(`tls: { ${pair}, clients: optional }`).tls.metrics).toBe('optional');
});

test('nodes that share a file can have separate certificates', () => {
  const members = 'members: [{ id: n1, host: 10.0.0.1 }, { id: n2, host: 10.0.0.2 }]';
  const { tls } = parse(`${members}\nnode: n2\ntls: { certificate: "/etc/{id}.crt", key: "/etc/{id}.key" }`);
  expect(tls).toMatchObject({ certificate: '/etc/n2.crt', key: '/etc/n2.key' });
});

test.each([
  ['tls: { certificate: a.crt }', /tls\.certificate: is set without tls\.key/],
  ['tls: { key: a.key }', /tls\.key: is set without tls\.certificate/],
  ['tls: { clients: required }', /tls\.clients: is required, but there is no tls\.certificate: create one/],
  [`tls: { ${pair}, client_certificates: optional }`, /is optional, but tls\.ca is not set/],
  [`tls: { ${pair}, ca: ca.crt, clients: off, client_certificates: required }`, /but tls\.clients is off/],
])('rejects contradictory settings: %s', (text, message) => {
  expect(() => parse(text)).toThrow(ConfigError);
  expect(() => parse(text)).toThrow(message);
});
