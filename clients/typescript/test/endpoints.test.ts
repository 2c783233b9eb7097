import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { createServer } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { Endpoints } from '../src/endpoints.ts';

test('closes the endpoints of removed nodes, but keeps the configured ones', () => {
  const endpoints = new Endpoints(['127.0.0.1:7400'], undefined);
  onTestFinished(() => endpoints.close());
  const [given, stays, leaves] = ['127.0.0.1:7400', '127.0.0.1:7401', '127.0.0.1:7402'].map((address) =>
    endpoints.at(address),
  );
  endpoints.retain(new Set(['127.0.0.1:7401']));
  expect(endpoints.at('127.0.0.1:7400')).toBe(given);
  expect(endpoints.at('127.0.0.1:7401')).toBe(stays);
  expect(endpoints.at('127.0.0.1:7402')).not.toBe(leaves);
  expect(leaves?.connect()).toBe(false);
});

// The conformance suite checks that the certificate is still verified against the address.
test('an IP address is never sent as the TLS server name, which Node 25 and later reject', async () => {
  const { promise: serverName, resolve } = Promise.withResolvers<string>();
  const server = createServer({ SNICallback: (name) => resolve(name) }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const endpoints = new Endpoints([address], {});
  onTestFinished(() => {
    endpoints.close();
    server.close();
  });
  endpoints.at(address).connect();
  expect(await serverName).toBe('ip-address.invalid');
});
