/** Tests the image and `compose.yaml` as far as possible without a container engine. */

import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { root, runCommand } from '../../tools/command.ts';
import { freePorts } from '../../tools/free-ports.ts';
import { program } from '../support/clusters/program.ts';
import { Conversation } from '../support/docs/conversation.ts';
import { configurationOf, imageSettings, parseDeployed, readDeployed } from './tools.ts';

interface Service {
  readonly build?: unknown;
  readonly pull_policy?: string;
  readonly command: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  readonly ports: readonly string[];
  readonly volumes: readonly string[];
}

const { services, volumes } = parseDeployed<{
  readonly services: Readonly<Record<string, Service>>;
  readonly volumes: Readonly<Record<string, unknown>>;
}>('compose.yaml');
const image = imageSettings();
const directory = mkdtempSync(join(tmpdir(), 'kindred-compose-'));
afterAll(() => rmSync(directory, { recursive: true, force: true }));

const taken = readDeployed('Dockerfile.dockerignore').match(/(?<=^!).+$/gm) ?? [];

test('the Dockerfile refers to existing files', () => {
  expect(taken.length).toBeGreaterThan(10);
  expect(taken.filter((path) => !existsSync(join(root, path)))).toEqual([]);
});

test('one service builds the image, and no service pulls it', () => {
  expect(Object.values(services).filter(({ build }) => build !== undefined)).toHaveLength(1);
  for (const service of Object.values(services)) expect(service.pull_policy).toBe('never');
});

test('the files that the image admits are enough to build the archive', { tags: 'slow' }, async () => {
  const folder = join(directory, 'checkout');
  // Tests that run concurrently may be rebuilding the generated files.
  const filter = (path: string): boolean => path !== join(root, 'console/src/gen');
  for (const path of taken) cpSync(join(root, path), join(folder, path), { recursive: true, filter });
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'));
  const script = 'npm run archive && tar -tzf kindred-*-linux-*.tar.gz --exclude=node_modules';
  const { exitCode, output } = await runCommand('sh', ['-c', script], { folder, timeoutMs: 540_000 });
  expect(exitCode, output).toBe(0);
  for (const file of ['/dist/main.js', '/console/dist/index.html']) expect(output).toContain(file);
});

test.each(Object.entries(services))('a node accepts the settings of %s', async (name, service) => {
  const config = await configurationOf(service.command, { ...image.environment, ...service.environment });
  expect(config.node).toBe(name);
  expect(config.members.map(({ id, host }) => [id, host])).toEqual(
    Object.keys(services).map((id) => [id, id]),
  );
  expect(config.listen.host).toBe('0.0.0.0');
  expect(config.http).toMatchObject({ api: true, console: true });
  // The nodes have no access control, so only this machine may reach them.
  expect(service.ports.map((port) => port.replace(/:\d+:/, ' '))).toEqual([
    '127.0.0.1 7400',
    '127.0.0.1 7600',
  ]);
  const [volume, mountPoint] = (service.volumes[0] as string).split(':') as [string, string];
  expect(volumes).toHaveProperty(volume);
  expect(config.storage.path.startsWith(`${mountPoint}/`)).toBe(true);
});

test('the three nodes form a cluster, and the health check detects an unresponsive node', {
  tags: 'slow',
}, async () => {
  const ids = Object.keys(services);
  const ports = await freePorts(9);
  const members = ids.map(
    (id, i) =>
      `{ id: ${id}, host: 127.0.0.1, client_port: ${ports[i]}, peer_port: ${ports[i + 3]}, http_port: ${ports[i + 6]} }`,
  );
  const nodes = Object.entries(services).map(
    ([id, { command, environment }]) =>
      new Conversation(process.execPath, [program, ...command], {
        ...image.environment,
        ...environment,
        // Override the settings that differ between containers and local processes.
        KINDRED_MEMBERS: `[${members.join(', ')}]`,
        KINDRED_LISTEN_HOST: '127.0.0.1',
        KINDRED_STORAGE_PATH: join(directory, id),
      }),
  );
  try {
    await Promise.all(nodes.map((node) => node.until((line) => line.includes('serves clients'), 0)));
    const httpPorts = ports.slice(6) as readonly number[];
    await expect.poll(async () => (await fetch(`http://127.0.0.1:${httpPorts[0]}/readyz`)).status).toBe(200);
    const statusOf = (port: number): number | null => {
      const [program, ...args] = image.healthCheck.map((part) => part.replace('7600', String(port)));
      return spawnSync(program as string, args).status;
    };
    for (const port of httpPorts) expect(statusOf(port)).toBe(0);
    await nodes[2]?.end('SIGTERM');
    expect(statusOf(httpPorts[2] as number)).toBe(1);
  } finally {
    await Promise.all(nodes.map((node) => node.end('SIGTERM')));
  }
});
