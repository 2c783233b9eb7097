/**
 * Installs the Python client's wheel outside the checkout, and runs Django's own tests and a real application against it.
 *
 * @module-tag slow
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, globSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { folderOf, missingFor } from '../../clients/conformance/languages.ts';
import { root, runCommand, runOrThrow } from '../../tools/command.ts';
import { freePortBase } from '../../tools/free-ports.ts';
import { quickFlags, RealCluster, until } from '../support/clusters/real-cluster.ts';
import { fetchDespiteStall } from '../support/fetch-despite-stall.ts';

const client = folderOf('python');
const workers = 3;

let folder: string;
let cluster: RealCluster;
let url: string;

describe.skipIf((await missingFor('python')) !== undefined)('Django', () => {
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'kindred-django-'));
    await install();
    cluster = await RealCluster.start({ flags: quickFlags });
    url = `kindred://${cluster.nodes.map(({ address }) => address).join(',')}`;
  });
  afterAll(async () => {
    await cluster?.[Symbol.asyncDispose]();
    rmSync(folder, { recursive: true, force: true });
  });

  test("passes Django's generic cache and session tests", async () => {
    // test_generic.py explains the skipped tests.
    expect(await runSuite('test_generic')).toMatch(/^Ran 194 tests.*\n\nOK \(skipped=4\)$/m);
  });

  test('changes entries and sessions atomically', async () => {
    expect(await runSuite('test_kindred')).toMatch(/^Ran [1-9]\d* tests.*\n\nOK$/m);
  });

  test('keeps a user logged in while each node is killed, and a logout is final', async () => {
    const get = await startShop();
    const logIn = async (): Promise<string | undefined> =>
      (await get('login')).headers.getSetCookie()[0]?.split(';')[0];
    let cookie = await logIn();
    const text = async (view: string): Promise<string> => (await get(view, cookie)).text();

    const seen = new Set<string | null>();
    await until(async () => {
      const responses = await Promise.all(Array.from({ length: 2 * workers }, () => get('user', cookie)));
      for (const response of responses) seen.add(response.headers.get('worker'));
      return seen.size === workers;
    });
    const visits = await Promise.all(Array.from({ length: 8 }, () => text('visit')));
    expect(visits.toSorted()).toEqual([...'12345678']);

    // One of the nodes is the session's leader.
    for (const node of cluster.nodes) {
      const browse = async (view: string): Promise<void> => {
        for (let afterKill = 0; afterKill < 5; afterKill += node.isRunning ? 0 : 1)
          expect(await text(view)).toBe('ann');
      };
      const kill = text('user').then(() => node.kill('SIGKILL'));
      await Promise.all([browse('user'), browse('async_user'), kill]);
      node.start();
      await cluster.ready();
    }

    for (const view of ['slow', 'renew']) {
      const slow = get(view, cookie, 400);
      await until(async () => (await text('paused')) === 'True');
      await get('logout', cookie);
      await get('resume');
      await slow;
      expect(await text('user')).toBe('');
      cookie = await logIn();
    }
  });
});

async function install(): Promise<void> {
  const tools = join(client, '.venv/bin/python');
  await runOrThrow(join(client, 'run/setup'), []);
  await runOrThrow(tools, ['-m', 'hatchling', 'build', '-t', 'wheel', '-d', folder], { folder: client });
  cpSync(join(client, 'django_tests'), folder, { recursive: true });
  await runOrThrow('python3', ['-m', 'venv', '--without-pip', 'venv'], { folder });
  const pinned = ['-c', 'requirements.txt', '-c', join(client, 'requirements.lock')];
  const wheel = `./${globSync('*.whl', { cwd: folder })[0]}[django]`;
  const pip = ['-m', 'pip', '--python', 'venv/bin/python', 'install', '--no-compile'];
  await runOrThrow(tools, [...pip, ...pinned, wheel, 'gunicorn'], { folder });
  const source = ['--no-deps', '--no-build-isolation', '--no-binary', 'django', 'django'];
  await runOrThrow(tools, ['-m', 'pip', 'download', ...pinned, ...source], { folder });
  const archive = globSync('django-*.tar.gz', { cwd: folder })[0] ?? '';
  const suites = ['cache', 'sessions_tests'].map((name) => archive.replace('.tar.gz', `/tests/${name}`));
  await runOrThrow('tar', ['-xzf', archive, '--strip-components=2', ...suites], { folder });
}

async function runSuite(name: string): Promise<string> {
  const command = ['venv/bin/python', '-m', 'django', 'test', '--settings=suite_settings', name];
  const { output } = await runCommand('env', [`KINDRED_URL=${url}`, ...command], { folder });
  return output;
}

/** Starts gunicorn with the documented settings. Returns a function that requests a view and checks the status. */
async function startShop(): Promise<(view: string, cookie?: string, status?: number) => Promise<Response>> {
  const page = readFileSync(join(root, 'docs/develop/web-sessions.md'), 'utf8');
  const settings = /^```python\n(.*?)^```/ms.exec(page)?.[1] ?? '';
  expect(settings).toContain('kindred://');
  writeFileSync(join(folder, 'documented_settings.py'), settings.replace(/kindred:\/\/[^"]+/, url));

  const address = `127.0.0.1:${await freePortBase(1)}`;
  const flags = ['--preload', '--workers', `${workers}`, '--bind', address, '--timeout', '300'];
  const program = join(folder, 'venv/bin/gunicorn');
  const gunicorn = spawn(program, [...flags, '--no-control-socket', 'shop'], {
    cwd: folder,
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  let log = '';
  gunicorn.stderr.setEncoding('utf8').on('data', (text: string) => {
    log += text;
  });
  const exited = once(gunicorn, 'exit');
  onTestFinished(async () => {
    gunicorn.kill('SIGINT');
    await exited;
  });

  const get = async (view: string, cookie = '', status = 200): Promise<Response> => {
    const send = status === 200 ? fetchDespiteStall : fetch;
    const response = await send(`http://${address}/${view}`, { headers: { cookie } }).catch((cause) => {
      throw new Error(`gunicorn didn't respond:\n${log}`, { cause });
    });
    expect(response.status, log).toBe(status);
    return response;
  };
  await until(async () => (await get('paused')).ok, 120_000);
  return get;
}
