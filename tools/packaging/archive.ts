/** `npm run archive` builds the Linux archive for this machine's architecture: the npm package, its native binaries and Node.js. */

import { cpSync, existsSync, mkdirSync, mkdtempDisposableSync, readFileSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { root, runOrThrow } from '../command.ts';

/** With `exec`, the server gets the signals and the process ID that systemd or a container runtime expects. */
const launcher = `#!/bin/sh
program=$(readlink -f "$0")
exec "\${program%/bin/*}/runtime/node" "$program.js" "$@"
`;

/** Writes the npm package and the archive into the checkout `source`, and returns their paths. */
export async function buildServer(source: string): Promise<[tarball: string, archive: string]> {
  const runtime = join(source, `node_modules/node/node_modules/node-linux-${process.arch}`);
  if (!existsSync(runtime))
    throw new Error(
      'Building the archive needs Linux, and the Node.js that npm ci installs. Elsewhere, use npm pack.',
    );
  const { version } = JSON.parse(readFileSync(join(source, 'package.json'), 'utf8'));
  await runOrThrow('npm', ['pack', '--ignore-scripts=false'], { folder: source, timeoutMs: 900_000 });
  const tarball = join(source, `kindred-db-${version}.tgz`);

  using scratch = mkdtempDisposableSync(join(tmpdir(), 'kindred-archive-'));
  const folder = join(scratch.path, `kindred-${version}-linux-${process.arch}`);
  mkdirSync(folder);
  await runOrThrow('tar', ['-xzf', tarball, '--strip-components=1'], { folder });
  const { optionalDependencies } = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8'));
  const binaries = Object.keys(optionalDependencies)
    .map((name) => `node_modules/${name}`)
    .filter((path) => existsSync(join(source, path)));
  for (const path of [...binaries, 'deploy/systemd', 'deploy/monitoring', 'docs'])
    cpSync(join(source, path), join(folder, path), { recursive: true });
  for (const path of ['bin/node', 'LICENSE'])
    cpSync(join(runtime, path), join(folder, 'runtime', basename(path)));
  writeFileSync(join(folder, 'bin/kindred'), launcher, { mode: 0o755 });
  // npm silently skips an optional binary that it fails to install.
  const engines = ['@harperfast/rocksdb-js', 'lmdb', 'classic-level'].map((name) => `--import=${name}`);
  await runOrThrow(join(folder, 'runtime/node'), [...engines, '--eval=0'], { folder: join(folder, 'dist') });

  const archive = join(source, `${basename(folder)}.tar.gz`);
  await compress(folder, archive);
  return [tarball, archive];
}

/** Writes a `.tar.gz` file that contains `folder`, and that doesn't depend on the time or the user. */
export async function compress(folder: string, archive: string): Promise<void> {
  const reproducible = [
    '--sort=name',
    '--mtime=2000-01-01 00:00Z',
    '--owner=root:0',
    '--group=root:0',
    '--mode=u=rwX,go=rX',
  ];
  await runOrThrow('tar', [...reproducible, '-czf', archive, basename(folder)], { folder: dirname(folder) });
}

if (import.meta.main) {
  for (const path of await buildServer(root)) process.stdout.write(`Wrote ${basename(path)}\n`);
}
