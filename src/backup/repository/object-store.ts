/** The storage behind a repository. Every method rejects with CommandError if the storage fails. */

import type { Env, Timers } from '../../env/env.ts';

export interface ObjectStore {
  /** Stores the whole object durably, or nothing. If it rejects, the object may still have been stored. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** Resolves with `undefined` if there is no such object. */
  get(name: string): Promise<Uint8Array | undefined>;
  /** Returns the full names of all objects in a folder and its subfolders. `folder` ends with a slash. The listing may be stale. */
  list(folder: string): Promise<string[]>;
  /** Succeeds if the object doesn't exist. */
  delete(name: string): Promise<void>;
}

/** The part of `Env` that repositories use. */
export interface RepositoryEnv extends Pick<Env, 'clock' | 'random'> {
  readonly timers: Pick<Timers, 'after'>;
}
