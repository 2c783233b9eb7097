import { expect, test } from 'vitest';
import { ConfigError } from './config-error.ts';
import { parseConfig } from './parse-config.ts';

const parse = (text: string) =>
  parseConfig({ file: { name: 'k.yaml', text: `access: { ${text} }\n` } }).config.access;
const issuer = 'issuer: https://login.example.com, audience: kindred';

test('accepts a complete JWT configuration', () => {
  expect(parse('')).toEqual({
    trustLoopback: false,
    jwt: undefined,
    auditLog: undefined,
    auditWrites: false,
  });
  expect(parse(`jwt: { ${issuer}, keys: https://login.example.com/keys }`).jwt).toEqual({
    issuer: 'https://login.example.com',
    audience: 'kindred',
    keys: 'https://login.example.com/keys',
    identityClaim: 'sub',
  });
  expect(parse(`jwt: { ${issuer}, keys: "http://127.0.0.1:1/keys" }`).jwt?.keys).toBe(
    'http://127.0.0.1:1/keys',
  );
});

test.each([
  ['jwt: { issuer: a }', /access\.jwt\.issuer: is set without access\.jwt\.audience and access\.jwt\.keys/],
  [
    `jwt: { ${issuer}, keys: "http://login.example.com/keys" }`,
    /access\.jwt\.keys: must be a file or begin with https/,
  ],
  [`jwt: { ${issuer}, keys: "http://127.0.0.1.example.com/keys" }`, /must be a file or begin with https/],
])('rejects %s', (text, message) => {
  expect(() => parse(text)).toThrow(ConfigError);
  expect(() => parse(text)).toThrow(message);
});
