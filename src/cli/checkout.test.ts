import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, onTestFinished, test } from 'vitest';

const root = join(import.meta.dirname, '../..');
const folder = mkdtempSync(join(tmpdir(), 'kindred-checkout-'));
const prepare = join(folder, 'tools/prepare.js');
const run = promisify(execFile);
afterAll(() => rmSync(folder, { recursive: true, force: true }));

/** `npx kindred` runs both, possibly in a second terminal while `npm ci` is still running. */
test('a checkout without dependencies prints instructions, and npm can prepare it', async () => {
  for (const path of ['bin', 'tools/prepare.js', 'package.json'])
    cpSync(join(root, path), join(folder, path), { recursive: true });
  mkdirSync(join(folder, 'src'));
  cpSync(join(root, 'src/main.ts'), join(folder, 'src/main.ts'));
  await expect(run(process.execPath, [join(folder, 'bin/kindred.js')])).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringContaining('run `npm ci` first'),
  });
  mkdirSync(join(folder, 'node_modules/half-installed'), { recursive: true });
  // The script fails if it starts a build, because the build's files are missing.
  await run(process.execPath, [prepare]);
});

test('a global install from git fails with advice if npm has omitted the dependencies', async () => {
  const env = { npm_config_global: 'true', _PACOTE_NO_PREPARE_: 'git+file:///kindred#0123abc' };
  await expect(run(process.execPath, [prepare], { env })).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringContaining('npm ci && npm pack'),
  });
});

test('npm ci asks for Node.js 24 if npm could not install it and the installed one is older', async () => {
  mkdirSync(join(folder, 'node_modules/typescript'), { recursive: true });
  const lastFile = join(folder, 'node_modules/.package-lock.json');
  writeFileSync(lastFile, '{}');
  onTestFinished(() => rmSync(lastFile));
  const older = "data:text/javascript,Object.defineProperty(process.versions, 'node', { value: '22.18.0' })";
  await expect(run(process.execPath, ['--import', older, prepare])).rejects.toMatchObject({
    code: 1,
    stderr: expect.stringContaining('Install Node.js 24'),
  });
});

/** Returns V8's tag for its flags after `kindred --version` has run. */
async function flagsAfter(...flags: readonly string[]): Promise<string> {
  const notify =
    "import v8 from 'node:v8'; process.on('exit', () => console.log(v8.cachedDataVersionTag()));";
  const all = [
    ...flags,
    `--import=data:text/javascript,${encodeURIComponent(notify)}`,
    join(root, 'bin/kindred.js'),
  ];
  const { stdout } = await run(process.execPath, [...all, 'server', '--help']);
  return stdout.trim().split('\n').at(-1) as string;
}

test.runIf(process.versions.node.startsWith('24.'))(
  'the launcher delays V8 heap compaction',
  { tags: 'gate' },
  async () => {
    const flag = '--gc-memory-reducer-start-delay-ms';
    const [usual, same] = await Promise.all([flagsAfter(), flagsAfter(`${flag}=2147483647`)]);
    expect(usual).toBe(same);
  },
);
