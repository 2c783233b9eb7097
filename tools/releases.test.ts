import { readFileSync } from 'node:fs';
import { findPackageJSON } from 'node:module';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { runCommand } from './command.ts';
import { checkoutOfRelease, releaseCommits } from './releases.ts';

const storageLibraries = ['lmdb', 'classic-level', '@harperfast/rocksdb-js'];

test.for(Object.entries(releaseCommits))(
  'release %s runs with its own locked dependencies and native storage binaries',
  { tags: 'slow' },
  async ([, commit]) => {
    const checkout = await checkoutOfRelease(commit);
    const { packages } = JSON.parse(
      (await runCommand('git', ['show', `${commit}:package-lock.json`])).stdout,
    );
    const dependencies = Object.keys(packages[''].dependencies);
    const libraries = storageLibraries.filter((name) => dependencies.includes(name));
    const binaries = await binariesLoadedBy(libraries, checkout);
    expect(binaries.length).toBeGreaterThanOrEqual(libraries.length);
    for (const specifier of [...dependencies, ...binaries]) {
      const manifest = findPackageJSON(specifier, join(checkout, 'src/main.ts')) as string;
      const { name, version } = JSON.parse(readFileSync(manifest, 'utf8'));
      expect(version, name).toBe(packages[`node_modules/${name}`].version);
    }
  },
);

/** Imports the libraries in a new process, and returns the paths of the native modules that they load. */
async function binariesLoadedBy(libraries: readonly string[], folder: string): Promise<string[]> {
  const script = `for (const name of ${JSON.stringify(libraries)}) await import(name);
    console.log(process.report.getReport().sharedObjects.join('\\n'));`;
  const { exitCode, stdout, output } = await runCommand('node', ['--input-type=module', '-e', script], {
    folder,
  });
  expect(exitCode, output).toBe(0);
  return stdout.split('\n').filter((path) => path.endsWith('.node'));
}
