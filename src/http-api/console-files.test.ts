import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { send } from '../../test/support/http/http-client.ts';
import { ConsoleFiles } from './console-files.ts';

const folder = mkdtempSync(join(tmpdir(), 'kindred-console-'));
afterAll(() => rmSync(folder, { recursive: true }));
mkdirSync(join(folder, 'dist/assets'), { recursive: true });
for (const name of [
  'secret',
  'dist/index.html',
  'dist/assets/a.js',
  'dist/assets/a.js.br',
  'dist/assets/a.js.gz',
]) {
  writeFileSync(join(folder, name), name);
}

async function serve(name: string): Promise<number> {
  const files = new ConsoleFiles(join(folder, name));
  const server = createServer((request, response) => files.serve(request, response));
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  onTestFinished(() => void server.close());
  return (server.address() as AddressInfo).port;
}

test.for(['/console/', '/console/data?key=a/b', '/console/..%2fsecret'])(
  '%s returns the page',
  async (path) => {
    expect(await send(await serve('dist'), path)).toMatchObject({
      text: 'dist/index.html',
      headers: {
        'cache-control': 'no-cache',
        'referrer-policy': 'no-referrer',
        'content-security-policy': expect.stringMatching(
          /script-src 'self'; style-src 'self';.*frame-ancestors 'none'/,
        ),
      },
    });
  },
);

test.for([
  ['gzip, br', 'br', 'a.js.br'],
  ['br;q=0, gzip;q=0.5', 'gzip', 'a.js.gz'],
  ['identity', undefined, 'a.js'],
] as const)('an asset is immutable, and is encoded for %s', async ([accepted, encoding, file]) => {
  const { text, headers } = await send(await serve('dist'), '/console/assets/a.js', {
    headers: { 'accept-encoding': accepted },
  });
  expect([text, headers['content-encoding']]).toEqual([`dist/assets/${file}`, encoding]);
  expect(headers).toMatchObject({
    'content-type': 'text/javascript; charset=utf-8',
    'cache-control': expect.stringContaining('immutable'),
  });
});

test.for([
  ['/', 'console/'],
  ['/console', 'console/'],
  ['/console/data/?key=a', '../data?key=a'],
  ['/console/../secret', '../'],
  ['/console/%2e%2e/secret', '../'],
] as const)('%s redirects to the relative URL %s', async ([path, location]) => {
  expect(await send(await serve('dist'), path)).toMatchObject({ status: 302, headers: { location } });
});

test('other requests are rejected', async () => {
  const port = await serve('dist');
  expect(await send(port, '/console/assets/../../secret')).toMatchObject({ status: 404 });
  expect(await send(port, '/console/', { method: 'PUT' })).toMatchObject({ status: 405 });
  expect(await send(await serve('missing'), '/console/')).toMatchObject({
    status: 503,
    json: { detail: expect.stringContaining('npm run build:console') },
  });
});
