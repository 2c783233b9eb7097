/** Scans on three nodes. */

import { status } from '@grpc/grpc-js';
import { beforeEach, expect, test } from 'vitest';
import {
  ScanRequest_Content as Content,
  type KeyValueServiceClient,
  type ScanResponse,
} from '../../../src/gen/kindred/v1/kv.ts';
import { ErrorReason } from '../../../src/gen/kindred/v1/types.ts';
import { at, collect, increment, names, textOf, valuesOf } from './harness/requests.ts';
import { locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

type Request = Parameters<KeyValueServiceClient['scan']>[0];

const buckets = [
  { name: 'rows' },
  { name: 'last', conflict_policy: 'last-write-wins' },
  { name: 'single', replication: 1 },
  locks,
];
const invalidField = ErrorReason.ERROR_REASON_INVALID_REQUEST;
const invalidToken = ErrorReason.ERROR_REASON_RESUME_INVALID;
const delimiter = Buffer.from('/');
let cluster: SimulatedCluster;

beforeEach(async () => {
  cluster = await SimulatedCluster.start({ buckets });
});

/** Returns the client of each node in turn. */
const client = (turn = 0) => cluster.node(`n${(turn % 3) + 1}`).keyValue;
const scan = (request: Request, turn = 0) => collect(client(turn).scan(request));
const rowsOf = (pages: readonly ScanResponse[]) => pages.flatMap(({ rows }) => rows);
const keysOf = (pages: readonly ScanResponse[]) =>
  rowsOf(pages).map(({ key }) => textOf(key?.groupKey ?? key?.key));

function keyIn(bucket: string, name: string, group?: string) {
  if (group === undefined) return { bucket, key: Buffer.from(name) };
  return { bucket, group: Buffer.from(group), groupKey: Buffer.from(name) };
}

async function putAll(bucket: string, keys: readonly string[], group?: string): Promise<void> {
  const puts = keys.map((name) => ({ key: keyIn(bucket, name, group), value: { data: Buffer.from(name) } }));
  await Promise.all(puts.map((put, turn) => client(turn).put(put)));
}

/** Scans seven rows at a time, and resumes through another node each time. A completed scan must resume without rows. */
async function scanInParts(request: Request): Promise<ScanResponse[]> {
  const pages: ScanResponse[] = [];
  const resume = (turn: number) => scan({ ...request, limit: 7, resumeToken: lastToken(pages) }, turn);
  for (let turn = 0; !pages.at(-1)?.done; turn++) {
    pages.push(...(await resume(turn)));
    expect(pages.at(-1)?.progress?.rows).toBe(rowsOf(pages).length);
  }
  expect(await scan({ ...request, resumeToken: lastToken(pages) }, 1)).toMatchObject([
    { rows: [], done: true },
  ]);
  return pages;
}

function lastToken(pages: readonly ScanResponse[]): Uint8Array {
  return pages.at(-1)?.resumeToken ?? new Uint8Array();
}

async function expectRejected(request: Request, reason: ErrorReason, field: string): Promise<void> {
  const failure = { code: status.INVALID_ARGUMENT, detail: { reason, field } };
  await expect(scan(request)).rejects.toMatchObject(failure);
}

test.each(['rows', 'last', 'locks', 'single'])(
  'returns every key of %s exactly once, in order',
  async (bucket) => {
    await putAll(bucket, names(300));
    await cluster.delete('n1', `${bucket}:k7`);
    for (const turn of [0, 1, 2]) {
      const pages = await scan({ range: { bucket } }, turn);
      expect(keysOf(pages)).toEqual(names(300).toSpliced(7, 1).sort());
      expect(pages.at(-1)).toMatchObject({ done: true, progress: { fraction: 1, rows: 299 } });
    }
    const counted = await scan({ range: { bucket }, content: Content.CONTENT_COUNT });
    expect(keysOf(counted)).toEqual([]);
    expect(counted.at(-1)).toMatchObject({ done: true, progress: { rows: 299 } });
  },
);

test.each(['rows', 'locks'])('a row of %s with versions matches the response of Get', async (bucket) => {
  await putAll(bucket, ['a', 'b']);
  await client(1).update({ key: keyIn(bucket, 'count'), changes: increment() });
  const rows = rowsOf(await scan({ range: { bucket }, content: Content.CONTENT_VERSIONS }));
  expect(rows).toHaveLength(3);
  for (const { key, result } of rows) {
    const read = await client(2).get({ key, ...at(bucket === 'rows' ? 'all' : 'linearizable') });
    expect(result).toEqual({ ...read, report: undefined });
  }
});

test('applies bounds and a limit, and resumes through any node', async () => {
  const keys = names(40, 'b/').sort();
  await putAll('rows', [...keys, 'a', 'c']);
  const range = { bucket: 'rows', prefix: Buffer.from('b/') };
  expect(keysOf(await scan({ range }))).toEqual(keys);
  expect(keysOf(await scanInParts({ range }))).toEqual(keys);
  expect(keysOf(await scanInParts({ range, reverse: true }))).toEqual(keys.toReversed());
  const between = { ...range, start: Buffer.from('b/2'), end: Buffer.from('b/3') };
  expect(keysOf(await scan({ range: between }))).toEqual(['b/2', ...names(10, 'b/2')]);
});

test('scans a group in reverse, resumes through any node, and rejects the token for a forward scan', async () => {
  await putAll('rows', names(25), 'backward');
  const range = { bucket: 'rows', group: Buffer.from('backward') };
  const pages = await scanInParts({ range, reverse: true });
  expect(keysOf(pages)).toEqual(names(25).sort().reverse());
  await expectRejected({ range, resumeToken: lastToken(pages) }, invalidToken, 'resume_token');
});

test('lists every group of a bucket exactly once, resuming through any node', { tags: 'slow' }, async () => {
  const groups = names(40, 'team/').sort();
  for (const [index, group] of groups.entries())
    await putAll('single', names(index === 3 ? 300 : (index % 3) + 1), group);
  await putAll('single', ['ungrouped']);
  await putAll('single', ['a'], 'gone');
  await client().delete({ key: keyIn('single', 'a', 'gone') });

  const rows = rowsOf(await scanInParts({ range: { bucket: 'single' }, content: Content.CONTENT_GROUPS }));
  expect(rows.map(({ key }) => textOf(key?.group)).sort()).toEqual(groups);
  expect(rows.every(({ key }) => key?.key.length === 0 && key.groupKey?.length === 0)).toBe(true);
});

test.each(['rows', 'locks', 'single'])(
  'lists one level of %s, and only the folders with a value',
  async (bucket) => {
    const folders = names(12, 'd').map((name) => `${name}/`);
    const inner = folders.flatMap((folder, at) => names(1 + 3 * at, folder));
    await putAll(bucket, [...inner, 'a', 'd1', 'd1/', 'd1/sub/x', 'e/', 'e/x', 'gone/a', 'gone/b', 'z']);
    await putAll(bucket, ['x', 'y/1', 'y/2'], 'team');
    for (const name of ['gone/a', 'gone/b', 'e/', 'd2/0']) await cluster.delete('n1', `${bucket}:${name}`);
    const listed = async (request: Request) =>
      rowsOf(await scanInParts({ delimiter, ...request })).map(({ key, folder }) => {
        const name =
          key?.group === undefined ? textOf(key?.key) : `${textOf(key.group)}:${textOf(key.groupKey)}`;
        return folder ? `[${name}]` : name;
      });

    const top = ['a', 'd1', ...folders, 'e/', 'z'].sort().map((name) => name.replace(/.*\/$/, '[$&]'));
    expect(await listed({ range: { bucket } })).toEqual([...top, '[team:]']);
    expect(await listed({ range: { bucket }, reverse: true })).toEqual(['[team:]', ...top.toReversed()]);
    const range = { bucket, prefix: Buffer.from('d1/') };
    const level = ['d1/', ...names(4, 'd1/'), '[d1/sub/]'];
    expect(await listed({ range, content: Content.CONTENT_VERSIONS })).toEqual(level);
    expect(await listed({ range: { bucket, group: Buffer.from('team') } })).toEqual(['team:x', '[team:y/]']);
    const counted = await scan({ range, delimiter, content: Content.CONTENT_COUNT });
    expect(counted.at(-1)?.progress?.rows).toBe(level.length);
  },
);

test('rejects invalid requests and names the field', async () => {
  await putAll('rows', ['a', 'b']);
  const range = { bucket: 'rows' };
  const resumeToken = lastToken(await scan({ range, limit: 1 }));
  await expectRejected(
    { range, resumeToken, content: Content.CONTENT_VERSIONS },
    invalidToken,
    'resume_token',
  );
  await expectRejected({ range, resumeToken: Buffer.from('no token') }, invalidToken, 'resume_token');
  await expectRejected({ range, content: 9 as Content }, invalidField, 'content');
  await expectRejected({ range, resumeToken, delimiter }, invalidToken, 'resume_token');
  await expectRejected({ range, delimiter, conflictsOnly: true }, invalidField, 'delimiter');
  await expectRejected({ range, delimiter, content: Content.CONTENT_GROUPS }, invalidField, 'delimiter');
  const bounded = { ...range, prefix: Buffer.from('t') };
  await expectRejected({ range: bounded, content: Content.CONTENT_GROUPS }, invalidField, 'range');
});

test.each(['rows', 'last', 'locks'])('stores a group of %s in one partition, in order', async (bucket) => {
  const keys = names(30, 'g').sort();
  const grouped = (name: string) => ({ key: keyIn(bucket, name, 'user/7') });
  await putAll(bucket, keys, 'user/7');
  await cluster.put('n1', `${bucket}:g1`, 'ungrouped');
  expect(valuesOf(await client(1).get(grouped('g1')))).toEqual(['g1']);
  const places = await Promise.all(keys.map((name) => cluster.node('n1').topology.locate(grouped(name))));
  expect(new Set(places.map(({ token }) => token)).size).toBe(1);

  const found = async (request: Request) => keysOf(await scan(request, 2));
  const range = { bucket, group: Buffer.from('user/7') };
  const g2 = Buffer.from('g2');
  expect(await found({ range })).toEqual(keys);
  expect(await found({ range, reverse: true })).toEqual(keys.toReversed());
  expect(await found({ range: { ...range, start: g2 }, limit: 2 })).toEqual(['g2', 'g20']);
  expect(await found({ range: { ...range, end: g2 }, reverse: true, limit: 2 })).toEqual(['g19', 'g18']);
  expect(await found({ range: { bucket, group: Buffer.alloc(0), prefix: Buffer.from('g') } })).toEqual([
    'g1',
  ]);
  expect((await found({ range: { bucket } })).filter((name) => name === 'g1')).toHaveLength(2);
  expect(keysOf(await scanInParts({ range }))).toEqual(keys);
});
