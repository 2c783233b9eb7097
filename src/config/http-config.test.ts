import { expect, test } from 'vitest';
import { type Config, canonicalConfiguration } from './config.ts';
import { parseConfig } from './parse-config.ts';

function parse(text: string): Config {
  return parseConfig({ file: { name: 'k.yaml', text: `members: [{ id: n1, host: 10.0.0.1 }]\n${text}\n` } })
    .config;
}

test.for([
  ['console: true', 'http.api is false'],
  ['allowed_hosts: ["db.example.com:443"]', 'without a scheme or a port'],
  ['allowed_origins: ["https://app.example.com/"]', 'must be an origin'],
  ['allowed_origins: ["https://*.example.com"]', 'must be an origin'],
  ['allowed_origins: ["null"]', 'must be an origin'],
] as const)('rejects %s', ([text, message]) => {
  expect(() => parse(`http: { ${text} }`)).toThrow(message);
});

test('nodes need not agree on the HTTP settings', () => {
  expect(canonicalConfiguration(parse('http: { api: true, allowed_hosts: [db] }'))).toBe(
    canonicalConfiguration(parse('')),
  );
});
