/**
 * Tests the npm package, unpacked outside the checkout with only its declared dependencies.
 *
 * @module-tag slow
 */

import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root, runCommand } from '../../tools/command.ts';
import { freePortBase } from '../../tools/free-ports.ts';
import { launchBrowser, openTab } from '../console/browser.ts';
import { tolerantFlags } from '../support/clusters/tolerant-settings.ts';
import { Conversation } from '../support/docs/conversation.ts';

const run = promisify(execFile);
const folder = mkdtempSync(join(tmpdir(), 'kindred-package-'));
const modules = join(folder, 'node_modules');
const program = join(modules, 'kindred-db', 'bin', 'kindred.js');
const files: string[] = [];

beforeAll(async () => {
  const packed = await runCommand('npm', ['pack', '--silent', '--pack-destination', folder]);
  expect(packed.exitCode, packed.output).toBe(0);
  const tarball = readdirSync(folder).find((name) => name.endsWith('.tgz')) as string;
  mkdirSync(join(modules, 'kindred-db'), { recursive: true });
  await run('tar', [
    '-xzf',
    join(folder, tarball),
    '-C',
    join(modules, 'kindred-db'),
    '--strip-components=1',
  ]);
  files.push(...(readdirSync(join(modules, 'kindred-db'), { recursive: true }) as string[]));
  // Link each dependency separately, so that the package can't reach anything else in the checkout.
  const { dependencies } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8')).packages[''];
  for (const name of Object.keys(dependencies)) {
    mkdirSync(join(modules, name, '..'), { recursive: true });
    symlinkSync(join(root, 'node_modules', name), join(modules, name));
  }
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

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
  expect(files.filter((name) => /\.test\.|\.ts$/.test(name))).toEqual([]);
  // Without bundling, the package would have about 1,000 files. Most of the bundled ones load on demand.
  expect(files.length).toBeLessThan(200);
  expect(readdirSync(root)).not.toContain('dist');
});

test('the prepare script compiles an install from git, but not a development checkout', async () => {
  const checkout = join(folder, 'checkout');
  const sources = ['src', 'clients/typescript/src', 'console', 'proto', 'tools'];
  for (const name of [...sources, 'buf.yaml', 'package.json', 'tsconfig.json']) {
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
  expect(stdout.trim()).toBe(JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')).version);
  expect(await loadedFiles(['--version'])).toBeLessThan(15);
});
