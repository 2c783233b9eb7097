/**
 * Makes the server package run the versions in `package-lock.json`. The package contains its dependencies in `dist/node_modules`,
 * and npm installs only the native binaries for the user's platform, which have exact versions and no dependencies.
 *
 * npm's own mechanisms can't do this: npm 12 ignores `npm-shrinkwrap.json`, and `bundleDependencies` would tie the package to the
 * platform that packed it.
 */

import assert from 'node:assert/strict';
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { gunzipSync, gzipSync } from 'node:zlib';

interface LockedPackage {
  readonly version: string;
  readonly dev?: boolean;
  readonly link?: boolean;
  /** Only a native binary has this field. */
  readonly cpu?: readonly string[];
}

/** Matches types, sources, source maps and the AWS SDK's copy for bundlers. Nested packages have their own entries in the lock file. */
const omittedFiles = /^(node_modules|dist-es|dist-types)$|\.([cm]?ts|map)$/;

function runtimePackages(root: string): [path: string, entry: LockedPackage][] {
  const { packages } = JSON.parse(readFileSync(join(root, 'package-lock.json'), 'utf8'));
  return Object.entries<LockedPackage>(packages).filter(
    ([path, { dev, link }]) => path.startsWith('node_modules/') && !dev && !link,
  );
}

export function copyDependencies(root: string): void {
  for (const [path, { version, cpu }] of runtimePackages(root)) {
    if (cpu !== undefined) continue;
    const folder = join(root, path);
    const manifest = join(folder, 'package.json');
    if (!existsSync(manifest) || JSON.parse(readFileSync(manifest, 'utf8')).version !== version)
      throw new Error(`${path} doesn't match package-lock.json; run npm ci`);
    cpSync(folder, join(root, 'dist', path), {
      recursive: true,
      dereference: true,
      filter: (file) => !omittedFiles.test(relative(folder, file)),
    });
  }
  cpSync(join(import.meta.dirname, 'third-party-notices.txt'), join(root, 'dist/THIRD-PARTY-NOTICES.txt'));
}

/**
 * Gives a packed tarball a `package.json` that has no scripts and depends only on the native binaries. Editing the checkout's file
 * before packing would leave it broken whenever `npm pack` fails.
 */
export function replaceManifest(root: string, tarball: string): void {
  const original = readFileSync(join(root, 'package.json'));
  const { name, version, description, license, repository, type, engines, bin } = JSON.parse(`${original}`);
  const optionalDependencies: Record<string, string> = {};
  for (const [path, entry] of runtimePackages(root)) {
    if (entry.cpu === undefined) continue;
    assert.ok(!path.includes('/node_modules/'), `${path} is a second version of a native binary`);
    optionalDependencies[path.replace('node_modules/', '')] = entry.version;
  }
  const manifest = {
    name,
    version,
    description,
    license,
    repository,
    type,
    engines,
    bin,
    optionalDependencies,
  };
  const replacement = Buffer.from(`${JSON.stringify(manifest, null, 2)}\n`);

  // Padding the file to its original length keeps the tar headers valid.
  const tar = gunzipSync(readFileSync(tarball));
  const start = tar.indexOf(original);
  assert.ok(start >= 0 && replacement.length <= original.length, `can't replace package.json in ${tarball}`);
  tar.fill(' ', start, start + original.length).set(replacement, start);
  writeFileSync(tarball, gzipSync(tar));
}
