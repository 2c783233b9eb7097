/**
 * Checks that `npm ci` works with any registry and on any platform. `package-lock.json` must have no registry URLs, and must list
 * every optional package. npm omits packages for other platforms when it can't fetch them, and then rejects its own lockfile.
 */
import type { Outcome } from './outcome.ts';

interface LockedPackage {
  readonly resolved?: string;
  readonly link?: boolean;
  readonly engines?: object;
  readonly optionalDependencies?: Readonly<Record<string, string>>;
}

/**
 * npm silently skips an optional package whose `engines` field excludes the running Node.js. A checkout may be installed by Node.js 20
 * and then runs on its own newer version, so the lockfile omits that field for RocksDB's binaries.
 */
const rocksDbBinaries = 'node_modules/@harperfast/rocksdb-js-';

export function checkLockfile(text: string): Outcome {
  const { packages } = JSON.parse(text) as { packages: Readonly<Record<string, LockedPackage>> };
  const faults: string[] = [];
  for (const [path, entry] of Object.entries(packages)) {
    if (entry.resolved !== undefined && entry.link !== true) {
      faults.push(`${path} has a registry URL: run npm install with omit-lockfile-registry-resolved=true`);
    }
    if (path.startsWith(rocksDbBinaries) && entry.engines !== undefined)
      faults.push(`${path} would be skipped under Node.js 20: delete its "engines" field from the lockfile`);
    for (const name of Object.keys(entry.optionalDependencies ?? {})) {
      if (lockedPath(packages, path, name) === undefined)
        faults.push(`${path} may need ${name}, which is not in the lockfile`);
    }
  }
  if (faults.length > 0) return { kind: 'failed', output: `${faults.join('\n')}\n` };
  return { kind: 'passed', note: `${Object.keys(packages).length - 1} packages` };
}

/** Resolves `name` as Node would, searching `path` and then each parent folder. */
export function lockedPath(packages: object, path: string, name: string): string | undefined {
  let folder = path;
  while (folder !== '') {
    if (`${folder}/node_modules/${name}` in packages) return `${folder}/node_modules/${name}`;
    folder = folder.slice(0, Math.max(0, folder.lastIndexOf('node_modules/') - 1));
  }
  return `node_modules/${name}` in packages ? `node_modules/${name}` : undefined;
}
