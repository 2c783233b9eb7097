/**
 * Tests the npm package, installed outside the checkout. If RELEASE names a directory, the package comes from there.
 *
 * @module-tag slow
 */

import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root, runOrThrow } from '../../tools/command.ts';
import { freePortBase } from '../../tools/free-ports.ts';
import { launchBrowser, openTab } from '../console/browser.ts';
import { tolerantFlags } from '../support/clusters/tolerant-settings.ts';
import { Conversation } from '../support/docs/conversation.ts';

const run = promisify(execFile);
const folder = mkdtempSync(join(tmpdir(), 'kindred-package-'));
const installed = join(folder, 'lib/node_modules/kindred-db');
const program = join(folder, 'bin/kindred');
const files: string[] = [];
const readJson = (...path: string[]) => JSON.parse(readFileSync(join(...path), 'utf8'));

beforeAll(async () => {
  const release = process.env['RELEASE'];
  if (release === undefined) await runOrThrow('npm', ['pack', '--pack-destination', folder]);
  const tarball = join(release ?? folder, `kindred-db-${readJson(root, 'package.json').version}.tgz`);
  await runOrThrow(
    'npm',
    ['install', '--global', '--prefer-offline', '--no-audit', '--prefix', folder, tarball],
    { folder },
  );
  files.push(...(readdirSync(installed, { recursive: true }) as string[]));
}, 600_000);
afterAll(() => rmSync(folder, { recursive: true, force: true }));

function packagePaths() {
  return files.filter((name) => /node_modules\/(@[^/]+\/)?[^/]+\/package\.json$/.test(name)).map(dirname);
}

/** Returns the number of files that a command loads, which dominates the run time of a short command. */
async function loadedFiles(args: readonly string[]): Promise<number> {
  const coverage = mkdtempSync(join(folder, 'coverage-'));
  await run(process.execPath, [program, ...args], { env: { ...process.env, NODE_V8_COVERAGE: coverage } });
  const [report] = readdirSync(coverage) as [string];
  const { result } = JSON.parse(readFileSync(join(coverage, report), 'utf8'));
  return result.filter(({ url }: { url: string }) => url.startsWith('file:')).length;
}

test('contains only compiled code, and packing leaves no build output in the checkout', () => {
  expect(files).toContain(join('dist', 'main.js'));
  const own = files.filter((name) => !name.includes('node_modules'));
  expect(own.filter((name) => /\.test\.|\.ts$/.test(name))).toEqual([]);
  // Without bundling, the package would have about 1,000 files. Most of the bundled ones load on demand.
  expect(own.length).toBeLessThan(200);
  expect(readdirSync(root)).not.toContain('dist');
});

test('installs only the versions in the lock file, and leaves npm no version to choose', () => {
  const { packages } = readJson(root, 'package-lock.json');
  const paths = packagePaths();
  expect(paths.length).toBeGreaterThan(100);
  for (const path of paths) {
    const { version, dependencies } = readJson(installed, path, 'package.json');
    expect(version, path).toBe(packages[path.replace(/^dist\//, '')]?.version);
    if (!path.startsWith('dist/')) expect(dependencies, path).toBeUndefined();
  }
});

test('has a license text for every package that it contains', () => {
  const notices = readFileSync(join(installed, 'dist/THIRD-PARTY-NOTICES.txt'), 'utf8');
  const withoutText = packagePaths()
    .filter((path) => path.startsWith('dist/'))
    .filter((path) => !readdirSync(join(installed, path)).some((name) => /^licen[sc]e/i.test(name)))
    .map((path) => readJson(installed, path, 'package.json').name);
  expect(withoutText.filter((name) => !notices.includes(`  ${name} `))).toEqual([]);
  for (const path of notices.match(/(?<=See )dist\S+(?=\.$)/gm) ?? []) expect(files).toContain(path);
});

test('can be published, has no install script, and names the binaries of other platforms', () => {
  const manifest = readJson(installed, 'package.json');
  for (const field of ['private', 'scripts']) expect(manifest).not.toHaveProperty(field);
  expect(Object.keys(manifest.optionalDependencies)).toContain('@harperfast/rocksdb-js-darwin-arm64');
});

test('can load every dependency, including those that only some commands use', async () => {
  const names = Object.keys(readJson(root, 'package.json').dependencies);
  // The certificate library needs this polyfill first.
  const imports = ['reflect-metadata', ...names].map((name) => `--import=${name}`);
  await run(process.execPath, [...imports, '--eval=0'], { cwd: join(installed, 'dist'), env: {} });
});

test('the prepare script compiles an install from git, but not a development checkout', async () => {
  const checkout = join(folder, 'checkout');
  const sources = ['src', 'clients/typescript/src', 'console', 'proto', 'tools'];
  for (const name of [...sources, 'buf.yaml', 'package.json', 'package-lock.json', 'tsconfig.json']) {
    cpSync(join(root, name), join(checkout, name), { recursive: true });
  }
  rmSync(join(checkout, 'console/dist'), { recursive: true });
  symlinkSync(join(root, 'node_modules'), join(checkout, 'node_modules'));
  const prepare = async (startedIn: string): Promise<readonly string[]> => {
    const env = { ...process.env, npm_lifecycle_event: 'prepare', INIT_CWD: startedIn };
    await run(process.execPath, [join(checkout, 'tools', 'prepare-package.ts')], { env });
    return readdirSync(checkout);
  };
  expect(await prepare(join(checkout, 'src'))).not.toContain('dist');
  expect(readdirSync(join(checkout, 'console/dist'))).toContain('index.html');
  expect(await prepare(folder)).toContain('dist');
});

test('starts a cluster that stores a value and serves the console', async () => {
  const portBase = await freePortBase(2);
  const args = [program, 'dev', '--nodes', '2', '--ephemeral', '--port-base', String(portBase)];
  const cluster = new Conversation(process.execPath, [...args, ...tolerantFlags], { NO_COLOR: '1' });
  try {
    await cluster.until((line) => line.startsWith('Kindred is ready'), 0);
    const endpoint = ['--endpoint', `127.0.0.1:${portBase}`, '--timeout', '30s'];
    await run(process.execPath, [program, 'put', 'greeting', 'hello', ...endpoint]);
    const { stdout } = await run(process.execPath, [program, 'get', 'greeting', ...endpoint]);
    expect(stdout).toBe('hello');
    expect(await loadedFiles(['get', 'greeting', ...endpoint])).toBeLessThan(30);

    await using browser = await launchBrowser();
    await using tab = await openTab(browser, `http://127.0.0.1:${portBase + 200}/console/data?key=greeting`);
    await tab.page.getByText('hello', { exact: true }).first().waitFor();
    expect(tab.errors).toEqual([]);
  } finally {
    await cluster.end('SIGTERM');
  }
});

test('runs a test server until standard input closes', async () => {
  const running = run(process.execPath, [program, 'test-server']);
  running.child.stdin?.end('{"advanceMs":1000}\n');
  expect((await running).stdout).toMatch(/^{"endpoint":"127\.0\.0\.1:\d+"}\n{"ok":true}\n$/);
});

test('prints its version and loads only a few files to do so', async () => {
  const { stdout } = await run(process.execPath, [program, '--version']);
  expect(stdout.trim()).toBe(readJson(root, 'package.json').version);
  expect(await loadedFiles(['--version'])).toBeLessThan(15);
});
