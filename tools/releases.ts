/** Checks out a release from the Git history: the previous one for compatibility tests, or an older one to write its data. */
import { createHash } from 'node:crypto';
import { existsSync, readFileSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { root, runCommand, runOrThrow } from './command.ts';

/** The commit of each release, oldest first. None has a `v` tag, which would publish it. Release 0.2.0 reports its version as 0.1.0. */
export const releaseCommits = {
  '0.1.0': 'f6aae6c7d25665f4d9baacd61c09d9657259d396',
  '0.2.0': '4abf4625f397712aa2e8f95f8bcbdf7fc3f50b26',
  '0.3.0': 'b32823951ad173e66cedc1962cccb7403c844fe1',
  '0.4.0': '826ce1612b8d9547c60840ea63b3b03d5ad9ee8a',
  '0.5.0': 'e8ceb0b9a06860547c70f45d6aeff99860684982',
  '0.6.0': 'dced065bb3dea7a2577e4f5e140714b510fb957b',
  '0.7.0': '399c9d48e46838943f48626b3f95b2e090ada8db',
  '0.8.0': '2191e9bac1a74799bdc9c7496ae3c7b55948e9cd',
} as const;

export type Release = keyof typeof releaseCommits;

/** The only release whose nodes, clients and commands work with this one. The older ones only supply data and backups. */
export const previousRelease: Release = '0.8.0';

export const previousCommit: string = releaseCommits[previousRelease];

/** The versions of all earlier releases, oldest first. */
export const releases: readonly Release[] = Object.keys(releaseCommits) as Release[];

/** Resolves a name to a commit hash. Checkouts are cached by name, and the meaning of a name such as `HEAD~1` changes. */
export async function hashOf(name: string): Promise<string> {
  const { exitCode, output } = await runCommand('git', [
    'rev-parse',
    '--verify',
    '--quiet',
    `${name}^{commit}`,
  ]);
  if (exitCode !== 0)
    throw new Error(
      `${name} is not a commit in this checkout; if the clone is shallow, run git fetch --unshallow`,
    );
  return output.trim();
}

/** Exact versions by package name. */
type Versions = Readonly<Record<string, string>>;

/**
 * Returns a folder with a release's sources and dependencies. The folder is cached in `.releases` inside this checkout, so that it can
 * share the installed packages. Rejects if the commit is missing, as in a shallow clone. The first call may need the npm registry.
 */
export async function checkoutOfRelease(commit: string): Promise<string> {
  const { dependencies, devDependencies } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const current: Versions = { ...dependencies, ...devDependencies };
  // A cached folder is valid only while the packages that it shares stay the same.
  const digest = createHash('sha256').update(JSON.stringify(current)).digest('hex').slice(0, 8);
  const kept = join(root, '.releases', `${commit}-${digest}`);
  if (existsSync(kept)) return kept;
  const paths = [
    'package.json',
    'package-lock.json',
    'tsconfig.json',
    'src',
    'clients/typescript/src',
    'test',
  ];
  // A machine starts its shards through the launcher, which release 0.1.0 doesn't have.
  if ((await runCommand('git', ['ls-tree', commit, 'bin'])).stdout !== '') paths.push('bin');
  // The simulator also loads this file on Node.js 22, which doesn't support `await using`.
  const made = await extractFromRelease(commit, paths);
  try {
    await installChangedDependencies(made.path, current);
    await rename(made.path, kept);
  } catch (error) {
    await made[Symbol.asyncDispose]();
    // Another process may have created the folder first.
    if (!existsSync(kept)) throw error;
  }
  return kept;
}

/**
 * Installs each of a release's dependencies whose version isn't the current one, with everything that it needs, from the release's
 * lockfile. Node.js finds the other dependencies in this checkout's `node_modules`.
 */
async function installChangedDependencies(folder: string, current: Versions): Promise<void> {
  // The launcher requires this folder, even if it is empty.
  await mkdir(join(folder, 'node_modules'));
  const manifest = join(folder, 'package.json');
  const original = await readFile(manifest, 'utf8');
  const released: Versions = JSON.parse(original).dependencies;
  const changed = Object.entries(released).filter(([name, version]) => version !== current[name]);
  if (changed.length === 0) return;
  // npm skips the locked packages that the manifest doesn't need.
  await writeFile(manifest, JSON.stringify({ dependencies: Object.fromEntries(changed) }));
  await runOrThrow('npm', ['ci', '--ignore-scripts', '--prefer-offline', '--no-audit'], { folder });
  await writeFile(manifest, original);
}

/** Extracts some of a release's files into a temporary folder in `.releases`. Disposing of the result deletes the folder. */
export async function extractFromRelease(
  commit: string,
  paths: readonly string[],
): Promise<AsyncDisposable & { readonly path: string }> {
  await mkdir(join(root, '.releases'), { recursive: true });
  const path = await mkdtemp(join(root, '.releases', 'making-'));
  const remove = (): Promise<void> => rm(path, { recursive: true, force: true });
  try {
    const archive = join(path, 'release.tar');
    await runOrThrow('git', ['archive', `--output=${archive}`, commit, ...paths]);
    // With -m, the files get the current time, so that Cargo doesn't mistake them for files that it has already compiled.
    await runOrThrow('tar', ['-xmf', archive, '-C', path]);
    await rm(archive);
    return { path, [Symbol.asyncDispose]: remove };
  } catch (error) {
    await remove();
    throw error;
  }
}
