/** Detects a missing mount on Linux. To a new process, its empty mount point looks like any other folder. */

import { readdir, readFile, realpath } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';

export interface MountTables {
  /** The paths of two files in the format of fstab(5). */
  readonly expected: string;
  readonly mounted: string;
  /** The directory of the administrator's systemd units. */
  readonly units?: string;
}

const systemTables: MountTables = {
  expected: '/etc/fstab',
  mounted: '/proc/self/mounts',
  units: '/etc/systemd/system',
};

/** If the absolute `path` is under a mount point where nothing is mounted, returns a phrase that says so. */
export async function missingMount(
  path: string,
  tables: MountTables = systemTables,
): Promise<string | undefined> {
  const [expected = [], mounted] = await Promise.all([
    mountPoints(tables.expected),
    mountPoints(tables.mounted),
  ]);
  if (mounted === undefined) return undefined;
  const paths = [path, await resolved(path)];
  for (const point of [...expected, ...(await unitMountPoints(tables.units))]) {
    // The kernel lists mount points without symbolic links.
    const real = await realpath(point).catch(() => point);
    const isInside = [point, real].some((one) => paths.some((each) => `${each}/`.startsWith(`${one}/`)));
    if (isInside && !mounted.includes(real))
      return `belongs on ${point}, which is not mounted. Mount it, or use another folder`;
  }
  return undefined;
}

/** Follows the symbolic links in the part of `path` that exists. */
function resolved(path: string): Promise<string> {
  return realpath(path).catch(async () =>
    path === dirname(path) ? path : join(await resolved(dirname(path)), basename(path)),
  );
}

/** Omits the root. Resolves with `undefined` if this system doesn't provide the table. */
async function mountPoints(table: string): Promise<string[] | undefined> {
  const text = await readFile(table, 'utf8').catch(() => undefined);
  return text?.split('\n').flatMap((line) => {
    const [, point] = /^\s*[^#\s]\S*\s+(\/\S*[^\s/])/.exec(line) ?? [];
    return (
      point?.replace(/\\([0-7]{3})/g, (_, octal) => String.fromCharCode(Number.parseInt(octal, 8))) ?? []
    );
  });
}

async function unitMountPoints(units: string | undefined): Promise<string[]> {
  if (units === undefined) return [];
  const names = (await readdir(units).catch(() => [])).filter((name) => name.endsWith('.mount'));
  const texts = await Promise.all(names.map((name) => readFile(join(units, name), 'utf8').catch(() => '')));
  return texts.flatMap((text) => /^\s*Where\s*=\s*(\/.*[^\s/])/m.exec(text)?.[1] ?? []);
}
