import { expect, test } from 'vitest';
import { hostProblem } from './host.ts';
import { parseConfig } from './parse-config.ts';

test.each([
  'n1',
  'db_1.internal',
  'db.example.com.',
  '10.0.0.1',
  '0.0.0.0',
  '::',
  '::1',
  'fe80::1',
  '::ffff:10.0.0.1',
])('accepts %s', (text) => {
  expect(hostProblem(text)).toBeUndefined();
});

test.each([
  ['10.0.0.1:7400', /without a port/],
  ['db.example.com:7400', /without a port/],
  ['db:', /without a port/],
  ['[::1]:7400', /without a port/],
  ['[::1]', /without brackets/],
  ['http://10.0.0.1', /without a scheme/],
  ['10.0.0.256', /each of its four numbers/],
  ['10.0.0.01', /each of its four numbers/],
  ['1::2::3', /must be a host name/],
  ['a b', /must be a host name/],
  ['', /must be a host name/],
])('rejects %j', (text, message) => {
  expect(hostProblem(text)).toMatch(message);
});

test('every host field rejects a port', () => {
  const withPort = '10.0.0.1:7400';
  for (const text of [`members: [{ id: n1, host: "${withPort}" }]\n`, `listen: { host: "${withPort}" }\n`]) {
    expect(() => parseConfig({ file: { name: 'k.yaml', text } })).toThrow(
      /host: .*without a port.*found "10/,
    );
  }
  const flags = [{ path: 'listen.host', value: withPort, name: '--listen' }];
  expect(() => parseConfig({ flags })).toThrow(/--listen: listen\.host: .*without a port/);
  expect(() => parseConfig({ environment: { KINDRED_LISTEN_HOST: withPort } })).toThrow(/without a port/);
});
