/** Checks the Dockerfile and `compose.yaml` without a container engine. test/containers runs them on a real one. */

import { cpSync, existsSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { root, runCommand } from '../../tools/command.ts';
import { configurationOf, imageSettings, parseDeployed, readDeployed } from './tools.ts';

interface Service {
  readonly build?: unknown;
  readonly pull_policy?: string;
  readonly command: readonly string[];
  readonly environment: Readonly<Record<string, string>>;
  readonly ports?: readonly string[];
}

const { services } = parseDeployed<{
  readonly services: Readonly<Record<string, Service>>;
}>('compose.yaml');
const { init, ...nodes } = services;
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

test('only this machine can reach the nodes, which have no access control', () => {
  for (const { ports } of Object.values(nodes))
    expect(ports?.map((port) => port.replace(/:\d+:/, ' '))).toEqual(['127.0.0.1 7400', '127.0.0.1 7600']);
  expect(init).not.toHaveProperty('ports');
  expect(imageSettings().environment).not.toHaveProperty('KINDRED_INSECURE');
});

test.each(Object.entries(nodes))('a node accepts the settings of %s', async (name, service) => {
  const config = await configurationOf(service.command, {
    ...imageSettings().environment,
    ...service.environment,
  });
  expect(config).toMatchObject({ node: name, insecure: true });
  expect(config.http).toMatchObject({ api: true, console: true });
});
