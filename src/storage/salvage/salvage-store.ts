/**
 * Copies the readable entries of a closed store into a new data directory. The original is only read. The identity is written last,
 * so a node rejects a copy that was cut short.
 */

import { readdirSync, realpathSync, statSync } from 'node:fs';
import { rm, rmdir } from 'node:fs/promises';
import { basename, dirname, join, resolve, sep } from 'node:path';
import { ConfigError } from '../../config/config-error.ts';
import { type RecordName, readRecordKey } from '../../core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import { yieldToEventLoop } from '../../env/async.ts';
import { crc32 } from '../../env/crc32.ts';
import type { Env } from '../../env/env.ts';
import { loadHash64 } from '../../env/xxhash.ts';
import { pathExists, syncDirectory, syncTree } from '../data-directory/directories.ts';
import { lockUnchanged } from '../data-directory/directory-lock.ts';
import { makeDirectory } from '../data-directory/make-directory.ts';
import type { EngineOperation, OpenEngine, StorageEngine } from '../engine.ts';
import { engineError } from '../engines/engine-failure.ts';
import { usesLevelDb, usesRocksDb } from '../migration/library-switch.ts';
import { putEntry } from '../migration/raw-identity.ts';
import { IdentityError } from '../stores/identity-format.ts';
import { keyIndexPrefix } from '../stores/key-index.ts';
import { openValue } from '../value-envelope.ts';
import { btreeSource } from './btree-source.ts';
import { rocksDbSource } from './rocksdb-source.ts';
import type { Doubt, FoundEntry, SalvageSource } from './salvage-source.ts';
import {
  type ConfiguredIdentity,
  identityOf,
  type SalvagedIdentity,
  salvagedIdentity,
} from './salvaged-identity.ts';
import { keepAll, type StaleRule, staleRuleOf } from './stale-entries.ts';

export type Dropped =
  /** The keys in that part are unknown. */
  | { readonly kind: 'part'; readonly problem: string }
  | { readonly kind: 'record'; readonly name: RecordName }
  /** An entry of the identity, a hint or other bookkeeping. */
  | { readonly kind: 'entry'; readonly key: Uint8Array };

export interface SalvageOptions {
  readonly path: string;
  readonly into: string;
  readonly configured: ConfiguredIdentity;
  /** Keeps the records that may be stale, even in a store with peers (stale-entries.ts). */
  readonly keepsStale?: boolean | undefined;
  readonly signal: AbortSignal;
  readonly onDropped: (dropped: Dropped) => void;
  /** Is called for each kept record that may be stale, unless the unreadable part may have had any key. */
  readonly onStale?: (name: RecordName) => void;
  readonly onProgress?: (records: number) => void;
}

export interface SalvageDependencies {
  readonly env: Pick<Env, 'random' | 'timers'>;
  readonly openEngine: OpenEngine;
}

export interface Salvage extends Pick<SalvagedIdentity, 'assumed'> {
  /** The number of copied records, including tombstones. */
  readonly records: number;
  /** The numbers of records that may be stale. */
  readonly stale: { readonly kept: number; readonly dropped: number };
}

const prefix = {
  identity: 0x00,
  record: 0x01,
  hint: 0x02,
  tree: 0x04,
  exchange: 0x07,
  journal: 0x0b,
} as const;
const withValues: readonly (number | undefined)[] = [prefix.record, prefix.hint, prefix.journal];
const recordKeyOffset = 3;
const batchBytes = 2 ** 20;
const stepsPerYield = 1_024;
const sampledRecords = 64;

/** Rejects with ConfigError for unusable paths, and with EngineError, IdentityError or the signal's reason. It then removes its copy. */
export async function salvageStore(deps: SalvageDependencies, options: SalvageOptions): Promise<Salvage> {
  const { path, into } = options;
  const kind = engineKindOf(path);
  const isNew = !pathExists(into);
  try {
    requireEmpty(into, path);
    makeDirectory(into);
  } catch (cause) {
    throw cause instanceof ConfigError ? cause : engineError(cause, 'creating', into);
  }
  try {
    const lock = await lockUnchanged(path, join(into, 'original-lock'));
    const salvage = await copyStore(deps, kind, options).finally(() => lock.release());
    await syncTree(join(into, kind === 'lsm' ? 'rocksdb' : 'btree'));
    for (const folder of [into, dirname(resolve(into))]) await syncDirectory(folder);
    return salvage;
  } catch (cause) {
    // Another salvage has taken the directory since this one found it empty.
    if (((cause as Error).cause as NodeJS.ErrnoException | undefined)?.code === 'EEXIST') throw cause;
    for (const name of contentsOf(into)) await rm(join(into, name), { recursive: true, force: true });
    if (isNew) await rmdir(into);
    options.signal.throwIfAborted();
    throw cause instanceof IdentityError ? cause : engineError(cause, 'salvaging', path);
  }
}

function engineKindOf(path: string): 'lsm' | 'btree' {
  if (usesRocksDb(path)) return 'lsm';
  if (pathExists(join(path, 'btree')) && statSync(join(path, 'btree')).isDirectory()) return 'btree';
  throw new ConfigError([
    usesLevelDb(path) && !pathExists(join(path, 'lsm', 'PLACEHOLDER'))
      ? `${path} still uses LevelDB, which can't be salvaged. See docs/operating/upgrading.md`
      : `${path} has no store to salvage. Set --data to a node's data directory, or to the subdirectory of one shard`,
  ]);
}

function requireEmpty(into: string, path: string): void {
  if (`${realPathOf(into)}${sep}`.startsWith(`${realpathSync(path)}${sep}`))
    throw new ConfigError([`--salvage-into must name a directory outside ${path}`]);
  if (pathExists(into) && (!statSync(into).isDirectory() || contentsOf(into).length > 0))
    throw new ConfigError([
      `${into} is not an empty directory. Choose a new one. Remove this one only if an interrupted salvage left it`,
    ]);
}

/** A mount point has this folder even if it is empty. */
function contentsOf(folder: string): readonly string[] {
  return readdirSync(folder).filter((name) => name !== 'lost+found');
}

function realPathOf(path: string): string {
  const full = resolve(path);
  return pathExists(full) ? realpathSync(full) : join(realPathOf(dirname(full)), basename(full));
}

async function copyStore(
  deps: SalvageDependencies,
  kind: 'lsm' | 'btree',
  options: SalvageOptions,
): Promise<Salvage> {
  const copy = await deps.openEngine({ kind, path: options.into, integrityCheck: 'quick' });
  const salvage = await copyEntries(deps, copy, options).catch(async (error: unknown) => {
    // Report the original error, not a follow-on error from closing.
    await copy.close().catch(() => undefined);
    throw error;
  });
  await copy.close();
  return salvage;
}

async function copyEntries(
  { env }: SalvageDependencies,
  copy: StorageEngine,
  options: SalvageOptions,
): Promise<Salvage> {
  const { path, signal, onDropped, configured, keepsStale = false } = options;
  const [source, folder]: [SalvageSource, string] =
    copy.kind === 'lsm' ? [rocksDbSource, 'rocksdb'] : [btreeSource, 'btree'];
  const identity: FoundEntry[] = [];
  const samples: Uint8Array[] = [];
  const stale = { kept: 0, dropped: 0 };
  let rule: StaleRule | undefined;
  // The identity sorts first. If a source finds it only later, the store counts as having peers.
  const isKept = (key: Uint8Array, doubt: Doubt): boolean => {
    if (!withValues.includes(key[0])) return true;
    rule ??= keepsStale ? keepAll : staleRuleOf(identityOf(identity));
    const name = recordNameOf(key);
    const keeps = rule.keeps(name?.bucket);
    if (name !== undefined) stale[keeps ? 'kept' : 'dropped']++;
    if (name !== undefined && keeps && doubt === 'range') options.onStale?.(name);
    return keeps;
  };
  // An empty store would start as a new one, so the first write makes the copy unusable until it has its identity.
  await copy.write([putEntry('ended-clean', Uint8Array.of(0))], { sync: true });
  let batch: EngineOperation[] = [];
  let [records, bytes, steps] = [0, 0, 0];
  for (const entry of source(join(path, folder), (problem) => onDropped({ kind: 'part', problem }))) {
    if (bytes >= batchBytes) {
      await copy.write(batch, { sync: false });
      [batch, bytes] = [[], 0];
    }
    if (steps++ % stepsPerYield === 0) {
      await yieldToEventLoop(env.timers);
      options.onProgress?.(records);
    }
    signal.throwIfAborted();
    if (entry === undefined) continue;
    const [key, value, doubt] = entry;
    if (openValue(crc32, key, value) === undefined) onDropped(droppedEntry(key));
    else if (key[0] === prefix.identity) identity.push(entry);
    else if (!describesRecords(key, keepsStale) && (doubt === undefined || isKept(key, doubt))) {
      batch.push({ kind: 'put', key, value });
      bytes += key.length + value.length;
      if (key[0] === prefix.record && records++ < sampledRecords) samples.push(key);
    }
  }
  const isOutdated = rule?.isAlone === true;
  const { operations, assumed } = salvagedIdentity(identity, { configured, isOutdated }, env.random);
  if (assumed.includes('partitions')) await requirePartitions(samples, configured.partitions);
  await copy.write(batch, { sync: true });
  await copy.write(operations, { sync: true });
  return { records, stale, assumed };
}

/**
 * Merkle trees, the key index and completed exchanges would vouch for records that are gone. The node builds them again. With their fences, several
 * copies that keep stale records would reject each other.
 */
function describesRecords([first, second]: Uint8Array, dropsFences: boolean): boolean {
  return (
    first === prefix.tree ||
    first === keyIndexPrefix ||
    (first === prefix.exchange && (second === 0x01 || (dropsFences && second === 0x02)))
  );
}

function recordNameOf(key: Uint8Array): RecordName | undefined {
  return key[0] === prefix.record ? readRecordKey(key.subarray(recordKeyOffset)) : undefined;
}

function droppedEntry(key: Uint8Array): Dropped {
  const name = recordNameOf(key);
  return name === undefined ? { kind: 'entry', key } : { kind: 'record', name };
}

/** With the wrong number of partitions, the node would report the salvaged keys as absent. */
async function requirePartitions(keys: readonly Uint8Array[], partitions: number): Promise<void> {
  const hash = await loadHash64();
  const isPlaced = (key: Uint8Array): boolean =>
    partitionOf(tokenOf(hash, key.subarray(recordKeyOffset)), partitions) ===
    Buffer.from(key).readUInt16BE(1);
  if (keys.every(isPlaced)) return;
  throw new IdentityError(
    'other-partition-count',
    `the store's number of partitions is lost, and its records don't fit the configured ${partitions}. Set cluster.partitions to the cluster's value`,
  );
}
