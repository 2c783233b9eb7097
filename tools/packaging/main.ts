/**
 * `npm run release` builds the server's package and archive, the chart and the five client packages of the current commit into
 * `release/`, with an SBOM and checksums. With `--check`, it builds them again in another directory, and fails unless the files are
 * identical. The release workflow adds the images, and then runs `try` and `publish` in this folder.
 *
 * The same commit and the same toolchain versions always produce the same bytes. Run `npm ci` first.
 */

import { createHash } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { root, runOrThrow } from '../command.ts';
import { extractFromRelease } from '../releases.ts';
import { outputOf, packagers } from './packagers.ts';
import { type Component, sbomText } from './sbom.ts';

/** The content of each file, by its name. */
type ReleaseFiles = Map<string, Buffer>;

/** Builds in a fresh copy of the commit, so that no untracked file or earlier build can end up in a package. */
async function build(commit: string): Promise<ReleaseFiles> {
  await using copy = await extractFromRelease(commit, []);
  const source = copy.path;
  // Archives record file modes, and tar extracts different ones for root and for other users.
  await runOrThrow('chmod', ['-R', 'u=rwX,go=rX', source]);
  await checkInstalledPackages(source);
  await symlink(join(root, 'node_modules'), join(source, 'node_modules'));
  const { version } = JSON.parse(await readFile(join(source, 'package.json'), 'utf8')) as { version: string };

  const files: ReleaseFiles = new Map();
  const components: Component[] = [];
  for (const [name, packager] of Object.entries(packagers)) {
    say(`building the ${name}`);
    const built = await packager(source, version);
    components.push(...built.components);
    for (const path of built.files) {
      if (!existsSync(path))
        throw new Error(`${basename(path)} was not built; check that the ${name} has version ${version}`);
      files.set(basename(path), await readFile(path));
    }
  }
  files.set(`kindred-${version}.cdx.json`, Buffer.from(sbomText(version, components)));
  const sums = [...files].map(
    ([name, content]) => `${createHash('sha256').update(content).digest('hex')}  ${name}\n`,
  );
  return files.set('SHA256SUMS', Buffer.from(sums.join('')));
}

/** The server bundles some of the installed packages, so they must be the ones that the commit specifies. */
async function checkInstalledPackages(source: string): Promise<void> {
  const packagesIn = async (path: string): Promise<Record<string, { integrity?: string }>> =>
    JSON.parse(await readFile(path, 'utf8')).packages;
  const locked = await packagesIn(join(source, 'package-lock.json'));
  const installed = await packagesIn(join(root, 'node_modules/.package-lock.json'));
  for (const [path, { integrity }] of Object.entries(installed)) {
    if (path in locked && locked[path]?.integrity !== integrity)
      throw new Error(`${path} doesn't match the committed package-lock.json; run npm ci`);
  }
}

async function save(files: ReleaseFiles, folder: string): Promise<void> {
  await mkdir(folder);
  for (const [name, content] of files) await writeFile(join(folder, name), content);
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}

async function main(): Promise<void> {
  const { values } = parseArgs({ options: { check: { type: 'boolean' } } });
  const commit = (await outputOf(root, 'git', 'rev-parse', 'HEAD')).trim();
  if ((await outputOf(root, 'git', 'status', '--porcelain')) !== '')
    say('The packages will not include your uncommitted changes.');
  process.umask(0o022);
  process.env['TZ'] = 'UTC';
  process.env['SOURCE_DATE_EPOCH'] = (
    await outputOf(root, 'git', 'log', '-1', '--no-show-signature', '--format=%ct', commit)
  ).trim();
  // Maven exits too soon for the optimizing JIT compiler to pay off.
  process.env['MAVEN_OPTS'] = `-XX:TieredStopAtLevel=1 ${process.env['MAVEN_OPTS'] ?? ''}`;

  const output = join(root, 'release');
  await rm(output, { recursive: true, force: true });
  const files = await build(commit);
  await save(files, output);
  say(`Wrote ${files.size} files for commit ${commit.slice(0, 8)} to ${output}.`);
  if (values.check !== true) return;

  const rebuilt = await build(commit);
  const different = [...files].filter(([name, content]) => !rebuilt.get(name)?.equals(content));
  if (different.length > 0) {
    await save(rebuilt, join(output, 'rebuilt'));
    throw new Error(
      `these files differ between release/ and release/rebuilt/: ${different.map(([name]) => name).join(', ')}`,
    );
  }
  say('A second build produced identical files.');
}

await main().catch((error: Error) => {
  process.stderr.write(`${error.message}\n`);
  process.exitCode = 1;
});
