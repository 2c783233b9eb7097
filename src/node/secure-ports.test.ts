/** The HTTP port of a node with a certificate. */

import { request as requestPlain } from 'node:http';
import { request as requestSecure } from 'node:https';
import { afterEach, expect, test } from 'vitest';
import { TestAuthority, TestCredentials } from '../../test/support/tls/test-authority.ts';
import { parseConfig } from '../config/parse-config.ts';
import { systemEnv } from '../env/system-env.ts';
import { startHttp } from '../observe/http.ts';
import { silentLogger } from '../observe/log.ts';
import { Metrics } from '../observe/metrics.ts';
import { securePorts } from './secure-ports.ts';

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

test('health checks are public, and metrics require permission', async () => {
  const authority = await TestAuthority.create();
  const credentials = new TestCredentials();
  cleanups.push(() => credentials.remove());
  credentials.write(await authority.issue('node', 'n1'), authority.certificate);
  const { certificate, key, ca } = credentials.files;
  const text = JSON.stringify({ tls: { certificate, key, ca, client_certificates: 'required' } });
  const { config } = parseConfig({ file: { name: 'k.yaml', text } });
  const metrics = new Metrics({ processMetrics: false });
  const security = securePorts(config, {
    env: systemEnv(),
    log: silentLogger(),
    metrics,
    nodeAt: () => undefined,
  });
  cleanups.push(() => security?.certificates.stop());
  const { port, close } = await startHttp(
    { metrics, readiness: () => ({ kind: 'ready' }), gate: security?.http },
    { host: '127.0.0.1', port: 0 },
  );
  cleanups.push(close);
  const ask = (path: string, tls?: object): Promise<readonly [status: number | undefined, text: string]> =>
    new Promise((resolve, reject) => {
      const options = { host: '127.0.0.1', port, path, agent: false, ...tls };
      const asked = tls === undefined ? requestPlain(options) : requestSecure(options);
      asked.on('error', reject).on('response', (response) => {
        let body = '';
        response.on('data', (bytes: Buffer) => {
          body += bytes.toString();
        });
        response.on('end', () => resolve([response.statusCode, body]));
      });
      asked.end();
    });
  const anybody = { ca: authority.certificate };
  const shown = await authority.issue('client', 'prometheus');
  const scraper = { ...anybody, cert: shown.certificate, key: shown.key };
  for (const tls of [undefined, anybody, scraper]) {
    expect(await ask('/healthz', tls)).toEqual([200, 'alive\n']);
    expect(await ask('/readyz', tls)).toEqual([200, 'ready\n']);
  }
  expect(await ask('/metrics')).toEqual([403, expect.stringMatching(/^this port takes TLS only/)]);
  expect(await ask('/metrics', anybody)).toEqual([
    403,
    expect.stringMatching(/requires a client certificate/),
  ]);
  const [status, body] = await ask('/metrics', scraper);
  expect(status).toBe(200);
  // Health probes are never rejected.
  expect(body).toMatch(/kindred_certificate_remaining_seconds\{certificate="node"\} 315\d{5}\b/);
  expect(body).toMatch(/kindred_connections_refused_total\{port="http",reason="plain-text"\} 1$/m);
  expect(body).toMatch(/kindred_connections_refused_total\{port="http",reason="no-certificate"\} 1$/m);
});
