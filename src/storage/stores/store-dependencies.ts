import type { Env } from '../../env/env.ts';
import type { StorageEngine } from '../engine.ts';
import type { GroupCommit } from '../engines/group-commit.ts';
import type { Crc32 } from '../value-envelope.ts';

export interface StoreDependencies {
  readonly engine: StorageEngine;
  readonly crc32: Crc32;
  readonly env: Env;
  /** All stores use one group commit, so that their writes share an fsync. A store that is used alone creates its own. */
  readonly commit?: GroupCommit;
}

/** The dependencies of a store that never creates its own group commit, and so needs no `Env`. */
export type SharedStorage = Required<Omit<StoreDependencies, 'env'>>;
