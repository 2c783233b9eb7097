/** The storage behind a repository. Every method rejects with CommandError if the storage fails. */

import type { Env, Timers } from '../../env/env.ts';
import { CommandError } from '../../toolkit/output/terminal.ts';

export interface ObjectStore {
  /** Stores the whole object durably, or nothing. If it rejects, the object may still have been stored. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** Resolves with `undefined` if there is no such object. Rejects with UnreadableObject if only this object is affected. */
  get(name: string): Promise<Uint8Array | undefined>;
  /** Returns all objects in a folder and its subfolders, with their full names. `folder` ends with a slash. The listing may be stale. */
  list(folder: string): Promise<ListedObject[]>;
  /** Succeeds if the object doesn't exist. */
  delete(name: string): Promise<void>;
}

export interface ListedObject {
  readonly name: string;
  readonly bytes: number;
  /** True if its storage class must be restored before `get` can read it. Listings don't reveal every kind of archiving. */
  readonly isArchived?: boolean;
}

/** The storage works, but cannot return this object, for example because it is archived. Retrying won't help. */
export class UnreadableObject extends CommandError {}

/** The part of `Env` that repositories use. */
export interface RepositoryEnv extends Pick<Env, 'clock' | 'random'> {
  readonly timers: Pick<Timers, 'after'>;
}
