/** What the HTTP port serves, and what a node loads, with the API off, while the node starts, and once it runs. */

import { expect, onTestFinished, test } from 'vitest';
import { parseConfig } from '../../src/config/parse-config.ts';
import { joinCluster } from '../../src/node/join-cluster.ts';
import { Node } from '../../src/node/node.ts';
import { startHttp } from '../../src/observe/http.ts';
import { silentLogger } from '../../src/observe/log.ts';
import { openMemoryEngine } from '../../src/storage/engines/memory.ts';
import { root } from '../../tools/command.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { pauseFreeEnv } from '../support/clusters/pause-free-env.ts';
import { RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { withTolerantSettings } from '../support/clusters/tolerant-settings.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { call, keyOf, type Reply, send } from '../support/http/http-client.ts';

const get = (port: number): Promise<Reply> => call(port, 'KeyValueService/Get', { key: keyOf('k') });

async function configOf(
  settings: (unusedPort: number) => object,
): Promise<{ config: Node['config']; port: number }> {
  const [client_port, peer_port, port = 0, unused = 0] = await freePorts(4);
  const members = [{ id: 'n1', host: '127.0.0.1', client_port, peer_port, http_port: port }];
  const text = JSON.stringify(
    withTolerantSettings({
      members,
      initial_cluster_state: 'new',
      storage: { engine: 'memory' },
      http: { api: true },
      ...settings(unused),
    }),
  );
  return { config: parseConfig({ file: { name: 'test', text } }).config, port };
}

test('a starting node responds with 503 and the reason', async () => {
  const { config, port } = await configOf(() => ({}));
  const opened = Promise.withResolvers<void>();
  const starting = Node.start(config, {
    env: pauseFreeEnv(),
    openEngine: () => opened.promise.then(() => openMemoryEngine()),
  });
  onTestFinished(async () => {
    opened.resolve();
    await (await starting).stop({ deadlineMs: 0 });
  });
  await expect
    .poll(() => get(port))
    .toMatchObject({
      status: 503,
      headers: { 'retry-after': '1' },
      text: expect.stringMatching(/^(?=.*opening its store).*NOT_READY/s),
    });
  opened.resolve();
  await starting;
  expect(await get(port)).toMatchObject({ status: 200 });
  expect(await send(port, '/')).toMatchObject({ status: 404, text: expect.stringContaining('http.console') });
});

test('a node that waits to join responds with 503 and the reason', async () => {
  const { config, port } = await configOf((peer_port) => ({ join: [{ host: '127.0.0.1', peer_port }] }));
  const givenUp = Promise.withResolvers<void>();
  const joining = joinCluster(config, { log: silentLogger(), openHttpPort: startHttp }, givenUp.promise);
  onTestFinished(async () => {
    givenUp.resolve();
    await expect(joining).rejects.toThrow();
  });
  await expect
    .poll(() => get(port))
    .toMatchObject({ status: 503, text: expect.stringContaining('waiting to be added') });
});

test('a node loads the HTTP libraries only if the API is on', { tags: 'slow' }, async () => {
  const hook = `import { registerHooks } from 'node:module';
    registerHooks({ load(url, context, next) {
      if (/http-api.(?!ts)|hono|@connectrpc/.test(url)) console.error('loaded', url);
      return next(url, context);
    } });`;
  await using cluster = await RealCluster.start({
    nodes: 1,
    engine: 'memory',
    program: `${root}/src/main.ts`,
    nodeFlags: ['--import', `data:text/javascript,${encodeURIComponent(hook)}`],
  });
  const node = cluster.nodes[0] as RealNode;
  expect(await get(node.ports.http)).toMatchObject({
    status: 405,
    text: expect.stringContaining('set http.api'),
  });
  expect(node.log).not.toContain('loaded file:');
  await node.kill('SIGKILL');
  node.start(['--set', 'http.api=true']);
  await node.ready();
  expect(node.log).toContain('@connectrpc');
});

testWithAndWithoutShards(
  'the bundled program serves the console, and exits on SIGTERM with a connection open',
  {
    tags: 'gate',
  },
  async (shards) => {
    const flags = ['--set', 'http.api=true', '--set', 'http.console=true'];
    await using cluster = await RealCluster.start({ nodes: 1, shards, engine: 'memory', flags });
    const node = cluster.nodes[0] as RealNode;
    const page = await fetch(`http://127.0.0.1:${node.ports.http}/`);
    expect([page.url, await page.text()]).toEqual([
      expect.stringMatching(/\/console\/$/),
      expect.stringContaining('<script'),
    ]);
    expect(await node.kill('SIGTERM')).toBe(0);
  },
);
