/**
 * Completes the identity of a salvaged store. Any entry may be missing or old, so the store must not continue under its replica ID: it
 * would reuse dots and break Paxos promises. Like a copy, it takes a new ID when it starts, and rebuilds before it counts as complete.
 */

import { newestFormat } from '../../core/format-numbers.ts';
import { crc32 } from '../../env/crc32.ts';
import type { Random } from '../../env/env.ts';
import type { EngineOperation, StorageEngine } from '../engine.ts';
import { logFormat } from '../engines/rocksdb/rocksdb-files.ts';
import { putEntry, readEntry, readNumber } from '../migration/raw-identity.ts';
import { completeStoreEntry } from '../stores/exchange-store.ts';
import { IdentityError, remove } from '../stores/identity-format.ts';
import type { FoundEntry } from './salvage-source.ts';

/** The configured names, which replace those that are lost. */
export interface ConfiguredIdentity {
  readonly cluster: string;
  readonly node: string;
  readonly partitions: number;
}

export interface SalvagedIdentity {
  readonly operations: readonly EngineOperation[];
  /** The names that were taken from the configuration. */
  readonly assumed: readonly (keyof ConfiguredIdentity)[];
}

/** Returns the identity as a store. An entry replaces an earlier one with the same key. */
export function identityOf(entries: readonly FoundEntry[]): Pick<StorageEngine, 'get'> {
  return { get: (key) => entries.findLast(([own]) => Buffer.from(own).equals(key))?.[1] };
}

/**
 * `entries` has the intact identity entries. With `isOutdated`, any peer that has collected a tombstone rejects the store. Throws
 * IdentityError if the store is too new, or if a lost name can't be assumed.
 */
export function salvagedIdentity(
  entries: readonly FoundEntry[],
  { configured, isOutdated }: { readonly configured: ConfiguredIdentity; readonly isOutdated: boolean },
  random: Pick<Random, 'id53'>,
): SalvagedIdentity {
  const usable = entries.filter(([, value]) => !Buffer.from(value).equals(logFormat.fence.value));
  const store = identityOf(usable);
  const format = readNumber(store, 'format') ?? newestFormat;
  if (format > newestFormat)
    throw new IdentityError(
      'newer-format',
      `the store has format ${format}. Salvage it with the release that wrote it`,
    );
  const names = ['cluster', 'node', 'partitions'] as const;
  const assumed = names.filter((name) => readEntry(store, name) === undefined);
  for (const name of assumed.length === 0 ? [] : names) {
    const text = name === 'partitions' ? readNumber(store, name) : readEntry(store, name);
    const stored = text instanceof Uint8Array ? Buffer.from(text).toString() : text;
    if (stored === undefined || stored === configured[name]) continue;
    throw new IdentityError(
      'other-node',
      `part of the store's identity is lost, and the configuration can't replace it, because it says ${name} ${configured[name]} where the ` +
        `store says ${stored}. Run the command with the node's own configuration`,
    );
  }
  const replica = readNumber(store, 'replica') ?? random.id53();
  const defaults = [
    putEntry('format', format),
    ...names.map((name) => putEntry(name, configured[name])),
    putEntry('replica', replica),
    putEntry('epoch-lease', 1),
    putEntry('epoch-floor', 0),
    // The store has served, and is older than anything that its peers remember.
    putEntry('high-water', 1),
  ];
  const operations: EngineOperation[] = [
    ...defaults,
    ...usable.map(([key, value]): EngineOperation => ({ kind: 'put', key, value })),
    remove('mark'),
    putEntry('set-back', Uint8Array.of(1)),
    putEntry('ended-clean', Uint8Array.of(0)),
    putEntry('buffered-dots', Uint8Array.of(1)),
    completeStoreEntry(crc32, replica),
  ];
  if (isOutdated)
    operations.push(
      putEntry('former-replica', readNumber(store, 'former-replica') || replica),
      putEntry('former-mark', 1),
    );
  return { operations, assumed };
}
