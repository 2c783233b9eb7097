/**
 * Builds the Express and Spring examples of docs/develop/web-sessions.md outside the checkout, against installed packages, and runs
 * them while a node is killed.
 *
 * @module-tag slow
 */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, globSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { root, runCommand, runOrThrow } from '../../tools/command.ts';
import { freePortBase } from '../../tools/free-ports.ts';
import { quickFlags, RealCluster } from '../support/clusters/real-cluster.ts';
import { fetchDespiteStall } from '../support/fetch-despite-stall.ts';

/** Builds an application in a folder, and returns the command that starts it. */
type Build = (folder: string) => Promise<readonly [string, ...string[]]>;

const timeoutMs = 900_000;
const page = readFileSync(join(root, 'docs/develop/web-sessions.md'), 'utf8');
let cluster: RealCluster;
/** Both versions of Spring Boot use the same installed client. */
let installed: Promise<unknown> | undefined;

/** These match the routes of the Spring application. `/slow` loads the session, and changes it after `/release`. */
const expressRoutes = `
let [entered, released] = [Promise.withResolvers(), Promise.withResolvers()];
app.post('/login', (request, response, next) => request.session.regenerate((error) => {
  request.session.user = request.query.username;
  error ? next(error) : response.end();
}));
app.post('/logout', (request, response, next) => request.session.destroy((error) => error ? next(error) : response.end()));
app.post('/user', (request, response) => response.send(request.session.user ?? 'nobody'));
app.post('/get', (request, response) => response.send(request.session[request.query.name] ?? ''));
app.post('/slow', async (request, response, next) => {
  entered.resolve();
  await released.promise;
  [entered, released] = [Promise.withResolvers(), Promise.withResolvers()];
  next();
});
app.post(['/set', '/slow'], (request, response) => {
  request.session[request.query.name] = 'set';
  response.end();
});
app.post('/entered', (request, response) => entered.promise.then(() => response.end()));
app.post('/release', (request, response) => response.end(released.resolve()));
app.listen(process.env.SERVER_PORT, process.env.SERVER_ADDRESS);
`;

function example(section: string, language: string): string {
  const text = page.split(/^## /m).find((part) => part.startsWith(`${section}\n`)) ?? '';
  const code = new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\`$`, 'ms').exec(text)?.[1];
  if (code === undefined) throw new Error(`the section ${section} has no ${language} example`);
  return code;
}

const buildExpress: Build = async (folder) => {
  await runOrThrow('npm', ['pack', '--pack-destination', folder], {
    folder: join(root, 'clients/typescript'),
    timeoutMs,
  });
  writeFileSync(join(folder, 'package.json'), '{ "private": true, "type": "module" }');
  const flags = ['--prefer-offline', '--no-audit', '--no-fund', '--ignore-scripts'];
  await runOrThrow('npm', ['install', ...flags, ...globSync(join(folder, '*.tgz'))], { folder, timeoutMs });
  // The application's other packages come from the checkout, where their versions are locked.
  for (const name of ['express', 'express-session'])
    symlinkSync(join(root, 'node_modules', name), join(folder, 'node_modules', name));
  writeFileSync(join(folder, 'app.js'), example('Express', 'js') + expressRoutes);
  return [process.execPath, 'app.js'];
};

function buildSpring(version: string, ...modules: readonly string[]): Build {
  const boot = (name: string): string =>
    `<groupId>org.springframework.boot</groupId><artifactId>spring-boot-${name}</artifactId>`;
  const dependencies = ['starter-web', 'starter-security', ...modules].map(
    (name) => `<dependency>${boot(name)}</dependency>`,
  );
  const pom = `<project>
    <modelVersion>4.0.0</modelVersion>
    <parent>${boot('starter-parent')}<version>${version}</version></parent>
    <artifactId>example</artifactId>
    <dependencies>${dependencies.join('')}${example('Spring', 'xml')}</dependencies>
    <build><finalName>app</finalName><plugins><plugin>${boot('maven-plugin')}</plugin></plugins></build>
  </project>`;
  return async (folder) => {
    installed ??= runOrThrow('bash', ['-c', example('Spring', 'sh')], { timeoutMs });
    await installed;
    cpSync(join(root, 'clients/java/spring-session/src/it'), join(folder, 'src/main'), { recursive: true });
    writeFileSync(
      join(folder, 'src/main/java/example/Sessions.java'),
      `package example;\n${example('Spring', 'java')}`,
    );
    writeFileSync(join(folder, 'pom.xml'), pom);
    await runOrThrow('mvn', ['--batch-mode', '--quiet', '-Dmaven.test.skip=true', 'package'], {
      folder,
      timeoutMs,
    });
    const user = ['--spring.security.user.name=ann', '--spring.security.user.password=secret'];
    return ['java', '-XX:TieredStopAtLevel=1', '-jar', 'target/app.jar', ...user];
  };
}

/** Returns the application's origin. */
async function startApplication(build: Build): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-web-sessions-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const [program, ...args] = await build(folder);
  const port = await freePortBase(1);
  const env = {
    PATH: process.env['PATH'],
    KINDRED_ENDPOINT: cluster.nodes.map(({ host, ports }) => `${host}:${ports.client}`).join(),
    SESSION_SECRET: 'secret',
    SERVER_ADDRESS: '127.0.0.1',
    SERVER_PORT: String(port),
  };
  const child = spawn(program, args, { cwd: folder, env, stdio: ['ignore', 'pipe', 'pipe'] });
  const closed = once(child, 'close');
  let log = '';
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (text: Buffer) => {
      log += text;
    });
  }
  onTestFinished(async ({ task }) => {
    child.kill('SIGKILL');
    await closed;
    if (task.result?.state === 'fail') throw new Error(`The application printed:\n${log}`);
  });
  const origin = `http://127.0.0.1:${port}`;
  const hasStarted = (): Promise<boolean> => fetch(origin).then(Boolean, () => child.exitCode !== null);
  await expect.poll(hasStarted, { timeout: timeoutMs, interval: 250 }).toBe(true);
  return origin;
}

beforeAll(async () => {
  cluster = await RealCluster.start({ flags: quickFlags });
});

afterAll(() => cluster?.[Symbol.asyncDispose]());

test.for<[string, Build]>([
  ['Express', buildExpress],
  ['Spring Boot 3.5', buildSpring('3.5.16')],
  ['Spring Boot 4', buildSpring('4.2.0', 'session')],
])(
  '%s keeps a user logged in while a node is killed, until the logout',
  { timeout: timeoutMs },
  async ([, build]) => {
    const origin = await startApplication(build);
    const post = async (path: string, cookie = ''): Promise<{ text: string; cookie: string }> => {
      const send = path.startsWith('/slow') ? fetch : fetchDespiteStall;
      const response = await send(origin + path, { method: 'POST', headers: { cookie } });
      const text = await response.text();
      expect(response.status, `${path}: ${text}`).toBe(200);
      return { text, cookie: response.headers.get('set-cookie')?.split(';')[0] ?? cookie };
    };
    const anonymous = (await post('/set?name=visited')).cookie;
    const { cookie } = await post('/login?username=ann&password=secret', anonymous);
    const ask = async (path: string): Promise<string> => (await post(path, cookie)).text;
    const besideSlowRequest = async (slowPath: string, path: string): Promise<void> => {
      const slow = ask(slowPath);
      await post('/entered');
      await ask(path);
      await post('/release');
      await slow;
    };
    expect((await post('/user', anonymous)).text).toBe('nobody');
    expect(await ask('/user')).toBe('ann');

    const victim = cluster.node(0);
    onTestFinished(async () => {
      victim.start();
      await cluster.ready();
    });
    const names = ['a', 'b', 'c', 'd', 'e', 'f'];
    const changes = names.map((name) => ask(`/set?name=${name}`));
    await Promise.all([...changes, Promise.race(changes).finally(() => victim.kill('SIGKILL'))]);
    await besideSlowRequest('/slow?name=cart', '/set?name=theme');
    for (const name of [...names, 'cart', 'theme']) expect(await ask(`/get?name=${name}`), name).toBe('set');
    expect(await ask('/user')).toBe('ann');

    await besideSlowRequest('/slow?name=late', '/logout');
    expect([await ask('/user'), await ask('/get?name=late')]).toEqual(['nobody', '']);

    const old = (await post('/set?name=visited')).cookie;
    const renewed = (await post('/login?username=ann&password=secret', old)).cookie;
    expect((await post('/user', old)).text).toBe('nobody');
    expect((await post('/user', renewed)).text).toBe('ann');
    await post('/logout', old);
    expect((await post('/user', renewed)).text).toBe('nobody');
  },
);

test('the Spring repository passes its own tests', { timeout: timeoutMs }, async () => {
  const modules = ['-Pspring', '--projects=spring-session', '--also-make'];
  const selection = ['-Dtest=io/kindred/spring/*Test', '-Dsurefire.failIfNoSpecifiedTests=false'];
  const folder = join(root, 'clients/java');
  const { exitCode, output } = await runCommand('mvn', ['--batch-mode', ...modules, ...selection, 'test'], {
    folder,
    timeoutMs,
  });
  expect(exitCode, output).toBe(0);
  expect(output).toMatch(/Tests run: [1-9].*KindredSessionRepositoryTest/);
});
