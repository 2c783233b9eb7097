/** Opens the repository that `--repo` names. */

import { statSync } from 'node:fs';
import { systemEnv } from '../../env/system-env.ts';
import { expandHome } from '../../toolkit/home-path.ts';
import { type Terminal, UsageError } from '../../toolkit/output/terminal.ts';
import { keyFileVariable, readKeyFile } from './backup-key.ts';
import { FolderStore } from './folder-store.ts';
import type { RepositoryEnv } from './object-store.ts';
import { Repository } from './repository.ts';

export interface OpenOptions {
  readonly environment: Terminal['environment'];
  readonly signal: AbortSignal;
  readonly note: (text: string) => void;
}

/** Unlike a node's timers, these keep the process alive, because a waiting backup may have no socket open. */
export const repositoryEnv: RepositoryEnv = {
  ...systemEnv(),
  timers: {
    after(delayMs, task) {
      const handle = setTimeout(task, delayMs);
      return { cancel: () => clearTimeout(handle) };
    },
  },
};

/** Doesn't contact the storage yet. Throws UsageError. */
export async function openRepository(location: string, options: OpenOptions): Promise<Repository> {
  const { environment } = options;
  const [, bucket, path = ''] = /^s3:\/\/([\w.-]+)(?:\/+(.*?)\/*)?$/.exec(location) ?? [];
  if (bucket === undefined && (location === '' || /^s3:|:\/\//i.test(location)))
    throw new UsageError(
      '--repo must be a folder or s3://BUCKET/PATH. For a server other than Amazon S3, also set AWS_ENDPOINT_URL',
    );
  const keyFile = expandHome(environment[keyFileVariable] ?? '');
  const key = keyFile ? await readKeyFile(keyFile) : undefined;
  // A pipe can be read only once.
  const readKey = key && statSync(keyFile).isFile() ? () => readKeyFile(keyFile) : undefined;
  if (bucket === undefined)
    return new Repository(
      location,
      new FolderStore(repositoryEnv, { ...options, folder: expandHome(location) }),
      key,
      readKey,
    );
  const { S3Store } = await import('./s3-store.ts');
  const { readAwsProfile } = await import('./aws-profile.ts');
  const profile = await readAwsProfile(environment);
  const store = new S3Store(repositoryEnv, {
    ...options,
    profile,
    bucket,
    prefix: path === '' ? '' : `${path}/`,
  });
  return new Repository(location, store, key, readKey);
}
