/**
 * Puts the compiled sources and their dependencies into `dist` when npm packages this folder. npm runs this file as "prepack" and
 * "postpack" for `npm pack`, and through prepare.js for an install from git. A checkout runs from source, so for `npm ci` this file
 * builds only the web console.
 */

import { existsSync } from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { buildConsole } from './build-console.ts';
import { copyDependencies, replaceManifest } from './packaging/locked-dependencies.ts';

const root = join(import.meta.dirname, '..');
const folder = join(root, 'dist');

/** The only bundled dependency. Otherwise every command would load its 19 files just for a reader and a writer. */
const bundledPackage = '@bufbuild/protobuf/wire';

/** Bundles the sources into a few files, because loading hundreds of files dominates a short command's run time. */
async function compile(): Promise<void> {
  await rm(folder, { recursive: true, force: true });
  // Import lazily, because installs without dev dependencies also run this file.
  const { build } = await import('rolldown');
  const bundledSource = await readFile(fileURLToPath(import.meta.resolve(bundledPackage)), 'utf8');
  const [licence = ''] = /^(?:\/\/.*\n)+/.exec(bundledSource) ?? [];
  await build({
    cwd: root,
    input: [
      './src/main.ts',
      './src/lock/lock-watchdog-process.ts',
      './src/storage/engines/rocksdb/rocksdb-worker.ts',
    ],
    platform: 'node',
    external: (id, _importer, isResolved) => !isResolved && !/^[./]/.test(id) && id !== bundledPackage,
    output: {
      dir: folder,
      format: 'esm',
      // Each group includes its static imports. Without groups, every combination of shared modules gets its own file.
      codeSplitting: {
        groups: [
          { name: 'program', test: /src\/cli\/(program|process-end)\.ts$/, priority: 3 },
          { name: 'client', test: /src\/cli\/(help|commands\/get)\.ts$/, priority: 2 },
          { name: 'transfer', test: /src\/cli\/commands\/(backup|restore|export)\.ts$/, priority: 1 },
        ],
      },
      banner: ({ moduleIds }) => (moduleIds.some((id) => id.includes('/@bufbuild/')) ? licence : ''),
    },
  });
  copyDependencies(root);
}

async function finishTarball(): Promise<void> {
  await rm(folder, { recursive: true, force: true });
  const {
    INIT_CWD = root,
    npm_config_pack_destination = '.',
    npm_config_dry_run,
    npm_package_version,
  } = process.env;
  if (npm_config_dry_run === 'true') return;
  replaceManifest(
    root,
    resolve(INIT_CWD, npm_config_pack_destination, `kindred-db-${npm_package_version}.tgz`),
  );
}

const event = process.env['npm_lifecycle_event'];
const isGitInstall = process.env['INIT_CWD'] !== undefined && !process.env['INIT_CWD'].startsWith(root);
if (event === 'postpack') await finishTarball();
else if (event === 'prepack' || isGitInstall) await compile();
// An install without dev dependencies can't build the console. A node that lacks the console explains how to build it.
if (existsSync(join(root, 'node_modules/vite'))) await buildConsole();
