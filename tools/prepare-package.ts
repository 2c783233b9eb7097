/**
 * Compiles the sources into `dist` when npm makes a package of this folder. npm calls it as "prepack" for `npm pack`, and as "prepare"
 * when somebody installs Kindred from its git address. A checkout runs from its sources, so `npm ci` there builds nothing.
 * `npx kindred` calls it as "prepare", too. Before `npm ci` has ended it must not fail, or npm keeps a broken copy that no later call repairs:
 * so package.json calls this file only once there is the file that npm writes last.
 */

import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';

const root = join(import.meta.dirname, '..');

/** Dependencies stay packages of their own. This one is 19 files, which every command would open for a reader and a writer. */
const bundledPackage = '@bufbuild/protobuf/wire';

/** Bundles the sources into a few files: for a short command, loading hundreds is most of the work. */
async function compile(): Promise<void> {
  const folder = join(root, 'dist');
  await rm(folder, { recursive: true, force: true });
  // Loaded only here, because an installation without development dependencies runs this file, too.
  const { build } = await import('rolldown');
  const bundledSource = await readFile(fileURLToPath(import.meta.resolve(bundledPackage)), 'utf8');
  const [licence = ''] = /^(?:\/\/.*\n)+/.exec(bundledSource) ?? [];
  await build({
    cwd: root,
    input: ['./src/main.ts', './src/cli/lock/lock-watchdog-process.ts'],
    platform: 'node',
    external: (id, _importer, isResolved) => !isResolved && !/^[./]/.test(id) && id !== bundledPackage,
    output: {
      dir: folder,
      format: 'esm',
      // Each group takes its static imports along. Without groups, every combination of shared modules becomes a file.
      codeSplitting: {
        groups: [
          { name: 'program', test: /src\/cli\/program\.ts$/, priority: 3 },
          { name: 'client', test: /src\/cli\/(run-command|commands\/get)\.ts$/, priority: 2 },
          { name: 'transfer', test: /src\/cli\/commands\/(backup|restore|export)\.ts$/, priority: 1 },
        ],
      },
      banner: ({ moduleIds }) => (moduleIds.some((id) => id.includes('/@bufbuild/')) ? licence : ''),
    },
  });
}

const isGitInstall = process.env['INIT_CWD'] !== undefined && !process.env['INIT_CWD'].startsWith(root);
if (process.env['npm_lifecycle_event'] === 'prepack' || isGitInstall) await compile();
