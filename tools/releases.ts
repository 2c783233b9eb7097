/** Checks out earlier releases from git history for compatibility tests. */
import { existsSync } from 'node:fs';
import { mkdir, mkdtemp, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { root, runCommand } from './command.ts';

/** The commit of each release, oldest first. These commits have no tags, and 0.2.0 reports its version as 0.1.0. */
export const releaseCommits = {
  '0.1.0': 'f6aae6c7d25665f4d9baacd61c09d9657259d396',
  '0.2.0': '4abf4625f397712aa2e8f95f8bcbdf7fc3f50b26',
  '0.3.0': 'b32823951ad173e66cedc1962cccb7403c844fe1',
} as const;

export type Release = keyof typeof releaseCommits;

/** The versions of all earlier releases, oldest first. */
export const releases: readonly Release[] = Object.keys(releaseCommits) as Release[];

/** The commits of all earlier releases, oldest first. */
export const untaggedReleases: readonly string[] = Object.values(releaseCommits);

/**
 * Returns a folder with a release's sources. The folder is cached in `.releases` inside this checkout, so that it can use the
 * installed packages. Rejects if the commit is missing, as in a shallow clone.
 */
export async function checkoutOfRelease(commit: string): Promise<string> {
  const kept = join(root, '.releases', commit.slice(0, 12));
  if (existsSync(kept)) return kept;
  await mkdir(join(root, '.releases'), { recursive: true });
  const made = await mkdtemp(join(root, '.releases', 'making-'));
  try {
    const archive = join(made, 'release.tar');
    await succeed('git', [
      'archive',
      `--output=${archive}`,
      commit,
      'package.json',
      'tsconfig.json',
      'src',
      'clients/typescript/src',
      'test',
    ]);
    await succeed('tar', ['-xf', archive, '-C', made]);
    await rm(archive);
    // Another process may have created the folder first.
    await rename(made, kept).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== 'ENOTEMPTY' && error.code !== 'EEXIST') throw error;
    });
    return kept;
  } finally {
    await rm(made, { recursive: true, force: true });
  }
}

async function succeed(command: string, args: readonly string[]): Promise<void> {
  const { exitCode, output } = await runCommand(command, args);
  if (exitCode !== 0) throw new Error(`${command} ${args.join(' ')} exited with ${exitCode}: ${output}`);
}
