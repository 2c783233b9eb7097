/** An in-memory object store and a scripted cluster, for tests of backup repositories. */

import { setImmediate } from 'node:timers/promises';
import type { ListedBackup } from '../../../src/backup/core/chains.ts';
import type { NodeIdentities } from '../../../src/backup/core/cluster-identity.ts';
import type { BackupKey } from '../../../src/backup/repository/backup-key.ts';
import { BackupMemory, type BackupOptions } from '../../../src/backup/repository/backup-options.ts';
import type { BackupSource, SourcePart } from '../../../src/backup/repository/backup-source.ts';
import { nowMs } from '../../../src/backup/repository/checked-time.ts';
import { makeBackup } from '../../../src/backup/repository/make-backup.ts';
import type { StoredBackup } from '../../../src/backup/repository/manifest.ts';
import {
  type ListedObject,
  type ObjectStore,
  UnreadableObject,
} from '../../../src/backup/repository/object-store.ts';
import { backUpAndPrune, type RetentionOptions } from '../../../src/backup/repository/prune.ts';
import { entryOf } from '../../../src/backup/repository/record-entry.ts';
import { Repository } from '../../../src/backup/repository/repository.ts';
import { repositoryBackup } from '../../../src/backup/repository/repository-backup.ts';
import { ExportedRecord, ExportResponse } from '../../../src/gen/kindred/v1/export.ts';
import { CallFailure } from '../../../src/toolkit/client/failure.ts';
import { CommandError } from '../../../src/toolkit/output/terminal.ts';
import { FakeEnv } from './fake-env.ts';

export const minuteMs = 60_000;
export const hourMs = 3_600_000;

/** The values of each bucket, by key. */
export type Contents = Record<string, Record<string, string>>;

export class MemoryStore implements ObjectStore {
  readonly objects: Map<string, Uint8Array> = new Map();
  /** The objects that can't be read, and whether a listing reveals that. */
  readonly archived: Map<string, 'listed' | 'hidden'> = new Map();
  bytesMax: number = Number.POSITIVE_INFINITY;

  get bytes(): number {
    return [...this.objects.values()].reduce((sum, { length }) => sum + length, 0);
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    if (Number.isFinite(this.bytesMax) && this.bytes + bytes.length > this.bytesMax)
      throw new CommandError('the storage is full');
    this.objects.set(name, new Uint8Array(bytes));
  }

  async get(name: string): Promise<Uint8Array | undefined> {
    if (this.archived.has(name)) throw new UnreadableObject(`${name} is archived`);
    return this.objects.get(name);
  }

  async list(folder: string): Promise<ListedObject[]> {
    const names = [...this.objects.keys()].filter((name) => name.startsWith(folder)).sort();
    return names.map((name) => ({
      name,
      bytes: this.objects.get(name)?.length ?? 0,
      isArchived: this.archived.get(name) === 'listed',
    }));
  }

  async delete(name: string): Promise<void> {
    this.objects.delete(name);
  }
}

/** Without a value, the record is a correction that removes the key. */
export function encodedRecord(
  bucket: string,
  key: string,
  value: string | undefined,
  replica = 0,
): Uint8Array {
  const versions =
    value === undefined
      ? []
      : [
          {
            version: { dot: { replica }, body: { $case: 'value', value: { data: Buffer.from(value) } } },
          } as const,
        ];
  return ExportedRecord.encode(
    ExportedRecord.fromPartial({ key: { bucket, key: Buffer.from(key) }, versions }),
  ).finish();
}

export function sourcePart(fields: Partial<SourcePart>): SourcePart {
  return { ...ExportResponse.create(), records: [], corrections: [], ...fields };
}

/** Advances the time in steps of a minute, and lets the world's schedulers run after each. */
export async function pass(world: BackupWorld, durationMs: number): Promise<void> {
  await setImmediate();
  for (let passedMs = 0; passedMs < durationMs; passedMs += minuteMs) {
    world.env.advance(minuteMs);
    await setImmediate();
  }
}

export class BackupWorld {
  readonly env: FakeEnv;
  readonly store: MemoryStore = new MemoryStore();
  readonly notes: string[] = [];
  readonly source: BackupSource;
  repository: Repository;
  contents: Contents = { carts: {} };
  cluster = 'shop';
  partitions = 16;
  clusterAheadMs = 0;
  mapNumber = 1;
  nodes: NodeIdentities = { n1: 1, n2: 2, n3: 3 };
  /** The ID of the store that wrote every record, except in linearizable buckets. */
  writer = 100;
  unavailable: readonly string[] = [];
  /** Replaces the parts of an export. A bucket named `ledger` is linearizable. */
  editExport: (parts: SourcePart[], bucket: string) => Iterable<SourcePart> | AsyncIterable<SourcePart> = (
    parts,
  ) => parts;

  constructor({ seed, key }: { readonly seed?: number; readonly key?: BackupKey } = {}) {
    this.env = new FakeEnv(seed);
    this.repository = new Repository('memory', this.store, key);
    this.source = {
      isLocal: false,
      clockMs: async () => nowMs(this.env) + this.clusterAheadMs,
      nodeIdentities: async () => this.nodes,
      describe: async () => {
        const buckets = Object.keys(this.contents).map((name) => ({
          name,
          conflict_policy: name === 'ledger' ? 'linearizable' : 'siblings',
        }));
        const { cluster, partitions } = this;
        return {
          cluster,
          partitions,
          configuration: { buckets },
          mapNumber: this.mapNumber,
          recentRevision: 0,
          access: null,
        };
      },
      export: (bucket) => this.#export(bucket),
    };
  }

  options(options: Partial<BackupOptions> = {}): BackupOptions {
    const { signal } = new AbortController();
    const note = (text: string): void => void this.notes.push(text);
    return {
      fullEveryMs: 48 * hourMs,
      chunkBytes: 1024,
      memory: new BackupMemory(),
      signal,
      note,
      onProgress: () => {},
      ...options,
    };
  }

  /** Makes a backup one second from now. */
  backUp(options: Partial<BackupOptions> = {}): Promise<StoredBackup> {
    this.env.advance(1000);
    return makeBackup(this, this.options(options));
  }

  /** Like `kindred backup --keep 1ms --full-every 1ms`, one second from now. */
  backUpAndPrune(options: Partial<RetentionOptions> = {}): Promise<StoredBackup> {
    this.env.advance(1000);
    return backUpAndPrune(this, {
      ...this.options({ fullEveryMs: 1 }),
      keepMs: 1,
      onBackup() {},
      ...options,
    });
  }

  /** Replaces the cluster with an empty one that has the same name and settings. */
  rebuild(): void {
    this.writer++;
    this.nodes = Object.fromEntries(
      Object.keys(this.nodes).map((node, at) => [node, 100 * this.writer + at]),
    );
    this.contents = Object.fromEntries(Object.keys(this.contents).map((name) => [name, {}]));
  }

  async restored(listed: ListedBackup, onLoss?: (text: string) => void): Promise<Contents> {
    const backup = await repositoryBackup(this.repository, listed);
    const contents: Contents = {};
    for (const { name } of backup.buckets.filter(({ unfinished }) => unfinished === undefined)) {
      const values: Record<string, string> = {};
      contents[name] = values;
      for await (const batch of backup.records(name, name, onLoss))
        for (const { bytes } of batch) {
          const { key, versions } = ExportedRecord.decode(bytes);
          const text = Buffer.from(key?.key ?? []).toString();
          if (text in values) throw new Error(`the key ${text} appears twice`);
          const body = versions[0]?.version?.body;
          values[text] = body?.$case === 'value' ? Buffer.from(body.value.data).toString() : '';
        }
    }
    return contents;
  }

  async problems(listed: ListedBackup, isThorough = true): Promise<readonly string[]> {
    const backup = await repositoryBackup(this.repository, listed);
    const names = backup.buckets.map(({ name }) => name);
    return await backup.problems(names, { isThorough, onProgress: () => {} });
  }

  async *#export(bucket: string): AsyncGenerator<SourcePart, void, undefined> {
    const writer = bucket === 'ledger' ? 1 : this.writer;
    const records = Object.entries(this.contents[bucket] ?? {})
      .map(([key, value]) => entryOf(encodedRecord(bucket, key, value, writer), this.partitions))
      .sort((a, b) => (a.key < b.key ? -1 : 1))
      .map(({ record }) => record as Uint8Array);
    const parts: SourcePart[] = [];
    for (let from = 0; from < records.length; from += 20)
      parts.push(sourcePart({ records: records.slice(from, from + 20), progress: from / records.length }));
    if (this.unavailable.includes(bucket)) {
      yield* parts.slice(0, 1);
      throw new CallFailure({ message: 'n3 is down', code: 'UNAVAILABLE', outcome: 'not-a-write' });
    }
    parts.push(sourcePart({ done: true, progress: 1, hadTransactions: false }));
    yield* this.editExport(parts, bucket);
  }
}
