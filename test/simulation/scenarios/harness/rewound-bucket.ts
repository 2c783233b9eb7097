/** A bucket with keys of every kind, which a scenario backs up, changes and rewinds. */

import { expect } from 'vitest';
import type { KeyCalls } from '../../../../src/backup/rewind/key-calls.ts';
import { type RewindOptions, RewindRun } from '../../../../src/backup/rewind/rewind-run.ts';
import { Bucket, conflictPolicyFromJSON } from '../../../../src/gen/kindred/v1/bucket.ts';
import { ExportedRecord, type ExportRequest } from '../../../../src/gen/kindred/v1/export.ts';
import type { Change, GetResponse } from '../../../../src/gen/kindred/v1/kv.ts';
import { BlindWrite, ItemStatus, KeyRange, Version } from '../../../../src/gen/kindred/v1/types.ts';
import { itemFailure } from '../../../../src/toolkit/client/failure.ts';
import { at, collect, keyOf, names, textOf, ttl } from './requests.ts';
import { type ClusterOptions, SimulatedCluster } from './simulated-cluster.ts';

export const policies = ['siblings', 'last-write-wins', 'linearizable'] as const;
type Policy = (typeof policies)[number];
const sibling = { causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } } as const;
export const count = (value: number, ...path: string[]): Change => ({
  path,
  change: { $case: 'count', value: String(value) },
});
export const assign = (value: string, ...path: string[]): Change => ({
  path,
  change: { $case: 'assign', value: { data: Buffer.from(value), contentType: '', metadata: {} } },
});
export const members = ($case: 'set' | 'onceSet', add: string[], remove: string[] = []): Change => ({
  path: [$case],
  change: {
    $case,
    value: { add: add.map((one) => Buffer.from(one)), remove: remove.map((one) => Buffer.from(one)) },
  },
});

/** Runs before each write of a rewind. */
export type BeforeWrite = (number: number) => Promise<unknown> | undefined;

interface Setup extends ClusterOptions {
  readonly ttlMs?: number;
  /** Denies the Rewind RPC. */
  readonly isDenied?: boolean;
}

interface Store {
  readonly cluster: SimulatedCluster;
  read(name: string): Promise<GetResponse>;
  get(name: string): ReturnType<SimulatedCluster['get']>;
  put(name: string, value: string, more?: object): Promise<unknown>;
  remove(name: string, more?: object): Promise<unknown>;
  update(name: string, changes: Change[], more?: object): Promise<unknown>;
  touch(name: string, more: object): Promise<unknown>;
  /** Makes a plain export by default. */
  backUp(more?: Partial<ExportRequest>): Promise<void>;
  /** Returns the backup, or takes over that of another cluster. */
  saved(records?: ExportedRecord[]): ExportedRecord[];
  restore(): Promise<void>;
  setQuota(storedBytes: number): Promise<void>;
  /** Returns what readers see of every key. */
  contents(): Promise<Record<string, string[]>>;
  /** Returns the totals that aren't zero. */
  rewind(more?: Partial<RewindOptions>, beforeWrite?: BeforeWrite): Promise<object>;
}

export const slow = { tags: 'slow' } as const;

/** Starts a cluster with the bucket `b`. The rewind goes through n1, and other clients go through n2. */
export async function start(
  policy: Policy,
  { ttlMs, isDenied = false, ...setup }: Setup = {},
): Promise<Store> {
  const cluster = await SimulatedCluster.start({
    buckets: [{ name: 'b', conflict_policy: policy, ttl_ms: ttlMs }],
    ...setup,
  });
  const { keyValue, exports, access } = cluster.node('n1');
  const other = cluster.node('n2').keyValue;
  const bucket = Bucket.create({
    maxValueBytes: 1024,
    conflictPolicy: conflictPolicyFromJSON(`CONFLICT_POLICY_${policy.toUpperCase().replaceAll('-', '_')}`),
    defaultTtl: ttlMs === undefined ? undefined : { seconds: ttlMs / 1000 },
  });
  const failed = (error: Error): never => {
    throw itemFailure(ItemStatus.create({ ...error, message: error.message }), 'n1');
  };
  const read = (name: string) => other.get({ key: keyOf(`b:${name}`) });
  const options = policy === 'linearizable' ? {} : at('all');
  let saved: ExportedRecord[] = [];
  return {
    cluster,
    read,
    get: (name: string) => cluster.get('n2', `b:${name}`),
    put: (name: string, value: string, more?: object) =>
      cluster.put('n2', `b:${name}`, value, { ...options, ...more }),
    remove: (name: string, more?: object) => cluster.delete('n2', `b:${name}`, { ...options, ...more }),
    update: (name: string, changes: Change[], more?: object) =>
      other.update({ key: keyOf(`b:${name}`), changes, ...options, ...more }),
    touch: (name: string, more: object) => other.touch({ key: keyOf(`b:${name}`), ...options, ...more }),
    async backUp(more?: Partial<ExportRequest>): Promise<void> {
      const messages = await collect(exports.export({ range: { bucket: 'b' }, ...more }));
      saved = messages.flatMap(({ records }) => records);
    },
    saved: (records?: ExportedRecord[]) => (saved = records ?? saved),
    async restore(): Promise<void> {
      async function* messages() {
        yield { records: saved };
      }
      expect(await collect(exports.import(messages()))).toMatchObject([{ failures: [], kept: 0 }]);
    },
    async setQuota(storedBytes: number): Promise<void> {
      await access.changeAccess({
        changes: [{ change: { $case: 'bucketQuota', value: { bucket: 'b', storedBytes } } }],
      });
      await cluster.advance(4_000);
    },
    async contents(): Promise<Record<string, string[]>> {
      const pages = await collect(other.scan({ range: { bucket: 'b' }, content: 2 }));
      const shown = ({ body, expireTime }: Version): string =>
        JSON.stringify(Version.toJSON(Version.create({ body, expireTime })));
      const rows = pages.flatMap((page) => page.rows);
      return Object.fromEntries(
        rows.map(({ key, result }) => [textOf(key?.key), result?.versions.map(shown).sort() ?? []]),
      );
    },
    async rewind(more: Partial<RewindOptions> = {}, beforeWrite?: BeforeWrite): Promise<object> {
      let writes = 0;
      const calls: KeyCalls = {
        get: (request) => keyValue.get(request).catch(failed),
        async rewind(request) {
          if (isDenied) throw itemFailure(ItemStatus.create({ code: 7 }), 'n1');
          await beforeWrite?.(writes++);
          await exports.rewind(request).catch(failed);
        },
        batchGet: (request) => keyValue.batchGet(request),
        scan: (request) => keyValue.scan(request),
      };
      async function* read() {
        yield saved.map((record) => ({ bytes: ExportedRecord.encode(record).finish(), place: '' }));
      }
      const run = new RewindRun(
        calls,
        { count: saved.length, read },
        {
          bucket,
          range: KeyRange.create({ bucket: 'b' }),
          isOneKey: false,
          dryRun: false,
          missingOnly: false,
          deleteNew: false,
          signal: new AbortController().signal,
          nowMicros: () => cluster.node('n1').process.clock.wallMicros(),
          onKey: () => {},
          onProgress: () => {},
          ...more,
        },
      );
      await run.run();
      return Object.fromEntries(Object.entries(run.totals).filter(([, total]) => total > 0));
    },
  };
}

export const only = (name: string): Partial<RewindOptions> => ({
  range: KeyRange.create({ bucket: 'b', prefix: Buffer.from(name) }),
  isOneKey: true,
});

/** Stores keys of every kind that the policy allows, and backs them up. */
export async function fill({ put, remove, update, backUp }: Store, policy: Policy): Promise<void> {
  for (const name of ['same', 'overwritten', 'deleted', 'given-ttl', 'now-crdt', 'gone'])
    await put(name, 'good');
  await put('typed', 'good', {
    value: { data: Buffer.from('{}'), contentType: 'a/b', metadata: { z: '1', a: '2' } },
  });
  await remove('gone');
  for (const name of ['counter', 'deleted-counter', 'now-plain']) await update(name, [count(5)]);
  await update('map', [
    assign('ann', 'name'),
    members('set', ['a', 'b']),
    members('onceSet', ['x', 'y'], ['y']),
  ]);
  for (const part of ['p', 'q'])
    await update(
      'wide',
      names(60, part).map((name) => count(1, name)),
    );
  if (policy !== 'linearizable') {
    await put('expiring', 'good', ttl(3_600));
    await update('expiring-counter', [count(5)], { ttl: { seconds: 3_600 } });
  }
  if (policy === 'siblings') {
    for (const value of ['one', 'two', 'three']) await put('siblings', value, sibling);
    await put('half-deleted', 'good');
    await remove('half-deleted', sibling);
  }
  await backUp();
}

export async function damage({ put, remove, update }: Store, policy: Policy): Promise<void> {
  for (const name of ['deleted', 'deleted-counter', 'now-crdt', 'now-plain']) await remove(name);
  for (const name of ['overwritten', 'now-plain', 'gone', 'new']) await put(name, 'bad');
  await put('typed', '{}');
  for (const name of ['counter', 'now-crdt', 'wide']) await update(name, [count(100)]);
  await update('map', [assign('bob', 'name'), members('set', ['c'], ['a']), members('onceSet', [], ['x'])]);
  if (policy !== 'linearizable') {
    await put('given-ttl', 'good', ttl(600));
    await put('expiring', 'good');
    await remove('expiring-counter');
  }
  if (policy === 'siblings') for (const name of ['siblings', 'half-deleted']) await put(name, 'bad');
}
