/**
 * Bundles `kindred` with its dependencies before the first test starts a node. Tests start hundreds of processes, and each would
 * otherwise spend most of its CPU time loading modules. `package.test.ts` covers the package that users install.
 */

import { randomUUID } from 'node:crypto';
import { existsSync, globSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { build } from 'rolldown';
import type { TestProject } from 'vitest/node';
import { buildConsole } from '../../tools/build-console.ts';
import { root } from '../../tools/command.ts';
import { programVariable } from './clusters/program.ts';
import { RealCluster } from './clusters/real-cluster.ts';

/** Has the layout of an installed package, so that `kindred dev` starts its nodes from the bundle too. */
const folder = join(root, 'node_modules/.cache/kindred');
const bundledProgram = join(folder, 'bin/kindred.js');

/** These packages load native code from their own folders. */
const nativePackages = ['@harperfast/rocksdb-js', 'classic-level', 'lmdb', '@node-rs/crc32'];

export default async function compileOnce(project: TestProject): Promise<void> {
  // Vitest calls this function once for each project that starts nodes.
  if (process.env[programVariable] === bundledProgram) return;
  process.env[programVariable] = bundledProgram;
  await compile();
  project.onTestsRerun(compile);
}

async function compile(): Promise<void> {
  const { output } = await build({
    cwd: root,
    input: [
      './src/main.ts',
      './src/lock/lock-watchdog-process.ts',
      './src/storage/engines/rocksdb/rocksdb-worker.ts',
    ],
    platform: 'node',
    external: nativePackages,
    write: false,
    output: { format: 'esm', chunkFileNames: '[name].js', comments: false },
  });
  const changes = output.map((file) =>
    install(join('dist', file.fileName), file.type === 'chunk' ? file.code : file.source),
  );
  await buildConsole();
  for (const name of globSync(['package.json', 'bin/kindred.js', 'console/dist/**/*.*'], { cwd: root }))
    install(name, readFileSync(join(root, name)));
  if (changes.includes(true)) await fillCompileCache();
}

/** Replaces the file atomically, because another test run may be starting nodes from it. Returns false if the file is up to date. */
function install(name: string, content: string | Uint8Array): boolean {
  const path = join(folder, name);
  if (existsSync(path) && readFileSync(path).equals(Buffer.from(content))) return false;
  const temporary = `${path}.${randomUUID()}`;
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(temporary, content);
  renameSync(temporary, path);
  return true;
}

/** Only a process that exits normally writes to `NODE_COMPILE_CACHE`, and tests kill most of their nodes. */
async function fillCompileCache(): Promise<void> {
  await using cluster = await RealCluster.start({ nodes: 1, program: bundledProgram });
  for (const node of cluster.nodes) {
    const key = { key: Buffer.from('key') };
    await node.keyValue.put({ key, value: { data: Buffer.from('value') } });
    await node.keyValue.get({ key });
    await node.kill('SIGTERM');
  }
}
