/**
 * Runs a client through real nginx and HAProxy processes that use the configurations of docs/operating/proxies.md.
 *
 * @module-tag slow
 */

import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFailed, onTestFinished, type TestContext, test } from 'vitest';
import { Client } from '../../clients/typescript/src/index.ts';
import { freePortBase, freePorts } from '../../tools/free-ports.ts';
import { type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { Conversation } from '../support/docs/conversation.ts';
import { call, headOf, keyOf, RawConnection, send } from '../support/http/http-client.ts';

const page = readFileSync(new URL('../../docs/operating/proxies.md', import.meta.url), 'utf8');
const pathPrefix = '### Use a path prefix';

interface Proxy {
  /** The name of the program, and the language of its code block on the page. */
  readonly name: string;
  readonly debianPackage: string;
  /** Extends the page's configuration for the test, with logging or with paths that work without root privileges. */
  configFile(block: string): string;
  args(directory: string, file: string): readonly string[];
  /** The lines that the proxy logs once its health checks have passed. */
  readonly healthyLines: readonly string[];
}

const proxies: readonly Proxy[] = [
  {
    name: 'nginx',
    debianPackage: 'nginx-light',
    configFile: (block) => {
      const modules = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'];
      const paths = modules.map((name) => `${name}_temp_path ${name};`).join(' ');
      return `daemon off; master_process off; pid nginx.pid; events {} http { access_log off; ${paths}\n${block}}`;
    },
    args: (directory, file) => ['-e', 'stderr', '-p', directory, '-c', file],
    healthyLines: [],
  },
  {
    name: 'haproxy',
    debianPackage: 'haproxy',
    configFile: (block) => `${block}  option log-health-checks\n`,
    args: (_directory, file) => ['-db', '-f', file],
    healthyLines: ['n1', 'n2', 'n3'].map((id) => `kindred/${id} succeeded, reason: Layer7 check passed`),
  },
];

let cluster: LocalNodes;

beforeAll(async () => {
  cluster = await startLocalNodes(3, { http: { api: true, allowed_hosts: ['db.example.com'] } });
});
afterAll(() => cluster.stop());

/** Returns the first code block in a language after `section`. */
function codeAfter(section: string, language: string): string {
  const block = new RegExp(`^\`\`\`${language}\\n(.*?)^\`\`\``, 'ms').exec(
    page.slice(page.indexOf(section)),
  )?.[1];
  if (block === undefined) throw new Error(`the page has no ${language} block`);
  return block;
}

/** Applies the changes that the page lists for a path prefix to its HTTP configuration. */
function withPathPrefix(): string {
  let block = codeAfter('## The HTTP API', 'nginx');
  for (const [, before = '', after = ''] of codeAfter(pathPrefix, 'diff').matchAll(/^-(.*)\n\+(.*)$/gm)) {
    expect(block).toContain(before);
    block = block.replace(before, () => after);
  }
  return codeAfter(pathPrefix, 'nginx') + block;
}

/** Returns the page's configuration with this test's ports substituted. `httpPort` replaces the HTTP ports of all nodes. */
function blockOf({ name }: Proxy, proxyPort: number, section: string, httpPort?: number): string {
  const block = section === pathPrefix ? withPathPrefix() : codeAfter(section, name);
  expect(new Set(block.match(/[\w.]+(?=:\d)/g))).toEqual(new Set(['127.0.0.1']));
  const ports = new Map([['8400', proxyPort]]);
  for (const [index, { node }] of cluster.nodes.entries()) {
    ports.set(`740${index}`, node.addresses.client).set(`760${index}`, httpPort ?? node.addresses.http);
  }
  return block.replaceAll(/(?<=:|\bport )\d+/g, (port) => {
    if (!ports.has(port)) throw new Error(`the page uses the unknown port ${port}`);
    return String(ports.get(port));
  });
}

/** Starts the proxy for the current test with the first configuration after `section`, and returns its port. */
async function startProxy(
  proxy: Proxy,
  section: string,
  { skip }: TestContext,
  httpPort?: number,
): Promise<number> {
  const program = [...(process.env['PATH'] ?? '').split(delimiter), '/usr/sbin']
    .map((directory) => join(directory, proxy.name))
    .find(existsSync);
  if (program === undefined) {
    return skip(`${proxy.name} is not installed (Debian: apt install ${proxy.debianPackage})`);
  }
  const port = await freePortBase(1);
  const directory = mkdtempSync(join(tmpdir(), 'kindred-proxy-'));
  const file = join(directory, 'proxy.conf');
  writeFileSync(file, proxy.configFile(blockOf(proxy, port, section, httpPort)));
  const running = new Conversation(program, proxy.args(directory, file), {});
  onTestFailed(() => console.error(running.lines.join('\n')));
  onTestFinished(async () => {
    await running.end('SIGTERM');
    rmSync(directory, { recursive: true, force: true });
  });
  for (const text of proxy.healthyLines) await running.until((line) => line.includes(text), 0);
  return port;
}

test('a large put from the console and a watch pass through nginx over HTTP', async (context) => {
  const port = await startProxy(proxies[0] as Proxy, '## The HTTP API', context);
  const key = keyOf('http');
  await expect.poll(() => call(port, 'KeyValueService/Get', { key })).toMatchObject({ status: 200 });
  expect(await send(port, '/metrics')).toMatchObject({ status: 404 });
  const message = JSON.stringify({ key, omitData: true });
  const head = headOf(
    'WatchService/Watch',
    `Content-Length: ${message.length + 5}`,
    'application/connect+json',
  );
  const watch = new RawConnection(port, `${head}\0\0\0\0${String.fromCharCode(message.length)}${message}`);
  await expect.poll(() => watch.received).toContain('synced');

  const put = { key, value: { data: Buffer.alloc(1024 * 1024).toString('base64') } };
  const headers = { host: 'db.example.com:8443', origin: 'https://db.example.com:8443' };
  expect(await call(port, 'KeyValueService/Put', put, { headers })).toMatchObject({ status: 200 });
  await expect.poll(() => watch.received).toContain(key.key);
  expect(await call(port, 'KeyValueService/Get', { key }, { headers: { host: 'other.test' } })).toMatchObject(
    { status: 403 },
  );
});

test('the API and its OpenAPI document work under a path prefix', async (context) => {
  const port = await startProxy(proxies[0] as Proxy, pathPrefix, context);
  const documentPath = '/kindred/v1/openapi.json';
  await expect.poll(() => send(port, documentPath)).toMatchObject({ status: 200 });
  expect(await send(port, '/kindred/metrics')).toMatchObject({ status: 404 });
  const { servers } = (await send(port, documentPath)).json;
  expect(new URL(servers[0].url, `http://localhost${documentPath}`).pathname).toBe('/kindred/');

  const headers = {
    host: 'db.example.com',
    origin: 'https://db.example.com',
    'content-type': 'application/json',
  };
  const path = '/kindred/v1/buckets/default/keys/a//b%2F..%2F%3F%FF?level=all';
  expect(await send(port, path, { method: 'PUT', headers, body: '17' })).toMatchObject({ status: 204 });
  const body = JSON.stringify({ key: keyOf('a//b/../?\xff') });
  const read = await send(port, '/kindred/kindred.v1.KeyValueService/Get', { method: 'POST', headers, body });
  expect(read.json.versions).toMatchObject([{ value: { data: btoa('17') } }]);
  expect(await send(port, path, { headers: { origin: 'https://other.test' } })).toMatchObject({
    status: 403,
  });
});

test.for([
  { section: '## The HTTP API', prefix: '' },
  { section: pathPrefix, prefix: '/kindred' },
])(
  'nginx makes an EventSource reconnect while the nodes are down: $section',
  async ({ section, prefix }, context) => {
    const [closedPort] = await freePorts(1);
    const port = await startProxy(proxies[0] as Proxy, section, context, closedPort);
    const bucket = `${prefix}/v1/buckets/default`;
    const headers = { accept: 'text/event-stream' };
    await expect
      .poll(() => send(port, `${bucket}/watch?key=a`, { headers }))
      .toMatchObject({
        status: 200,
        headers: { 'content-type': 'text/event-stream' },
        text: 'retry: 1000\n',
      });
    // nginx normalizes this key's path to that of a watch.
    expect(await send(port, `${bucket}/keys/..%2Fwatch`, { method: 'PUT', body: 'x' })).toMatchObject({
      status: 502,
    });
  },
);

test.for(proxies)('puts, a watch and a 3 MB pipeline pass through $name', async (proxy, context) => {
  const port = await startProxy(proxy, '## nginx', context);
  // Retries would hide a stream that the proxy has cut off.
  const client = new Client([`127.0.0.1:${port}`], { timeoutMs: 60_000, attempts: 1 });
  onTestFinished(() => client.close());
  await expect.poll(() => client.get('default', 'absent')).toMatchObject({ state: 'absent' });

  const prefix = `${proxy.name}/watched/`;
  const keys = ['a', 'b', 'c'].map((name) => prefix + name);
  const changed = new Set<string>();
  for await (const event of client.watch('default', { prefix, signal: AbortSignal.timeout(60_000) })) {
    if (event.kind === 'synced') for (const key of keys) await client.put('default', key, 'value');
    if (event.kind === 'change' && changed.add(event.text).size === keys.length) break;
  }
  expect([...changed].sort()).toEqual(keys);

  const largestValue = new Uint8Array(1024 * 1024).fill(7);
  await client.put('default', `${proxy.name}/large`, largestValue);
  const read = await client.get('default', `${proxy.name}/large`);
  expect(read.state === 'found' && Buffer.compare(read.value.data, largestValue)).toBe(0);

  const rows = 3000;
  const pipeline = client.pipeline();
  const failures = new Set<string>();
  for (let row = 0; row < rows; row++) {
    await pipeline.ready;
    pipeline
      .put('default', `${proxy.name}/row/${row}`, new Uint8Array(1000))
      .catch((error: Error) => failures.add(error.message));
  }
  await pipeline.close();
  expect([...failures]).toEqual([]);
  expect(await client.count('default', { prefix: `${proxy.name}/row/` })).toBe(rows);

  // Clients need the error detail in the trailers to determine the outcome of a write.
  await expect(client.put('missing', 'key', 'value')).rejects.toMatchObject({
    reason: 'BUCKET_UNKNOWN',
    outcome: 'NOT_APPLIED',
  });
});
