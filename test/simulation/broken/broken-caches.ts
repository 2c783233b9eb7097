/** Bugs that make the record cache or the digest table differ from the disk. */

import type { BrokenVersion } from './broken-version.ts';

const cache = 'src/replica/record-cache.ts';

export const brokenCaches: readonly BrokenVersion[] = [
  {
    name: 'digest-outlives-removal',
    profile: 'restores',
    bug: 'removing a record evicts it from the cache, but leaves its digest in the table',
    repeats: 'a cache that is invalidated by writes but not by deletes',
    patches: [
      {
        file: cache,
        was: 'if (bytes === undefined) this.evict(recordKey);',
        becomes:
          'const { suffix } = this.#generationOf(recordKey);\n    if (bytes === undefined) this.#shardOf(recordKey, suffix).delete(recordKey, suffix);',
      },
    ],
  },
  {
    name: 'digest-outlives-deletion',
    profile: 'combinations',
    bug: 'a tombstone or a value with a TTL leaves the digest of the previous record in the table',
    repeats: 'a cache that skips an uncacheable value without invalidating the old one',
    patches: [{ file: cache, was: 'else this.#digests.delete(hashKey(recordKey));', becomes: '' }],
  },
  {
    name: 'digest-outlives-write',
    profile: 'combinations',
    bug: 'a hint or a repair of an uncached key leaves the digest of the previous record in the table',
    repeats: 'a second write path that bypasses the invalidation',
    patches: [
      {
        file: cache,
        was: 'else if (this.#keepsDigests) this.#setDigest(recordKey, generation, bytes);',
        becomes: '',
      },
    ],
  },
  {
    name: 'range-removal-keeps-generation',
    profile: 'combinations',
    bug: 'a node that gives up a partition keeps its records and digests in the cache',
    repeats: 'a bulk delete that bypasses the invalidation',
    patches: [
      {
        file: cache,
        was: 'this.#generations.set(partition, this.#newGeneration(removals));',
        becomes: 'this.#generations.set(partition, { ...this.#firstGeneration, removals });',
      },
    ],
  },
  {
    name: 'fill-replaces-newer-write',
    profile: 'combinations',
    bug: 'the cache warmer adds a record from its snapshot, although the key has been written since',
    repeats: 'stale sets: Nishtala et al., "Scaling Memcache at Facebook", section 3.2.1',
    patches: [
      { file: cache, was: '(changed.size === 0 || !changed.has(nameOf(recordKey)))', becomes: 'true' },
    ],
  },
  {
    name: 'cache-hides-known-corruption',
    profile: 'combinations',
    bug: 'a record stays in the cache after a scan of its partition has found it corrupt on disk',
    repeats: 'a scrubber that reports corruption, while reads are still served from memory',
    patches: [{ file: 'src/node/record-events.ts', was: 'recordCache.evict(recordKey);', becomes: '' }],
  },
];
