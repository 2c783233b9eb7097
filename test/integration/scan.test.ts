/** Scans on a three-node cluster. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import {
  type Change,
  ScanRequest_Content as Content,
  type KeyValueServiceClient,
  type ScanRequest,
  type ScanResponse,
} from '../../src/gen/kindred/v1/kv.ts';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { failureOf } from '../support/grpc/client-port.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

type Request = Parameters<KeyValueServiceClient['scan']>[0];

/** With hundreds of puts in flight, the last ones miss their deadline on a busy machine. */
const putsInFlight = 30;

let cluster: LocalNodes;
let nodes: readonly KeyValueServiceClient[];

beforeAll(async () => {
  const buckets = [
    { name: 'rows' },
    { name: 'last', conflict_policy: 'last-write-wins' },
    { name: 'locks', conflict_policy: 'linearizable' },
    { name: 'single', replication: 1 },
  ];
  cluster = await startLocalNodes(3, { buckets });
  nodes = cluster.nodes.map(({ clients }) => retryingClient(clients));
});

afterAll(() => cluster.stop());

const node = (index: number): KeyValueServiceClient => nodes[index % 3] as KeyValueServiceClient;
const value = (text: string) => ({ data: Buffer.from(text) });

async function put(bucket: string, keys: readonly string[]): Promise<void> {
  for (let from = 0; from < keys.length; from += putsInFlight) {
    const batch = keys.slice(from, from + putsInFlight);
    await Promise.all(
      batch.map((key, at) => node(at).put({ key: { bucket, key: Buffer.from(key) }, value: value(key) })),
    );
  }
}

async function scan(request: Request, through = 0): Promise<readonly ScanResponse[]> {
  const responses: ScanResponse[] = [];
  for await (const response of node(through).scan(request)) responses.push(response);
  return responses;
}

function keysOf(responses: readonly ScanResponse[]): string[] {
  return responses.flatMap(({ rows }) => rows.map(({ key }) => Buffer.from(key?.key ?? []).toString()));
}

const names = (count: number, prefix = 'k'): string[] =>
  Array.from({ length: count }, (_, at) => `${prefix}${at}`);

test.each(['rows', 'last', 'locks', 'single'])(
  'returns every key of a bucket exactly once: %s',
  async (bucket) => {
    const keys = names(300);
    await put(bucket, keys);
    await node(0).delete({ key: { bucket, key: Buffer.from('k7') } });
    const left = keys.filter((key) => key !== 'k7').sort();
    for (const through of [0, 1, 2]) {
      const responses = await scan({ range: { bucket } }, through);
      expect(keysOf(responses).sort()).toEqual(left);
      expect(responses.at(-1)).toMatchObject({ done: true, progress: { fraction: 1, rows: 299 } });
    }
    const counted = await scan({ range: { bucket }, content: Content.CONTENT_COUNT });
    expect(keysOf(counted)).toEqual([]);
    expect(counted.at(-1)).toMatchObject({ done: true, progress: { rows: 299 } });
  },
);

test('a row with versions matches the response of Get', async () => {
  await put('rows', ['v/1', 'v/2']);
  await put('locks', ['v/1']);
  const changes: Change[] = [{ path: [], change: { $case: 'count', value: '3' } }];
  await node(1).update({ key: { bucket: 'rows', key: Buffer.from('v/count') }, changes });
  for (const bucket of ['rows', 'locks']) {
    const level = levels[bucket] as ConsistencyLevel;
    const request = { range: { bucket, prefix: Buffer.from('v/') }, content: Content.CONTENT_VERSIONS };
    const rows = (await scan(request)).flatMap((response) => response.rows);
    expect(rows).toHaveLength(bucket === 'rows' ? 3 : 1);
    for (const { key, result } of rows) {
      const options = { strength: { $case: 'consistency', value: level } } as const;
      expect(result).toEqual({ ...(await node(2).get({ key, options })), report: undefined });
    }
  }
});

const levels: Readonly<Record<string, ConsistencyLevel>> = {
  rows: ConsistencyLevel.CONSISTENCY_LEVEL_ALL,
  locks: ConsistencyLevel.CONSISTENCY_LEVEL_LINEARIZABLE,
};

test('applies bounds and a limit, and resumes through any node', async () => {
  const keys = names(40, 'b/');
  await put('rows', [...keys, 'a', 'c']);
  const range = { bucket: 'rows', prefix: Buffer.from('b/') };
  expect(keysOf(await scan({ range })).sort()).toEqual([...keys].sort());
  const between = { ...range, start: Buffer.from('b/2'), end: Buffer.from('b/3') };
  const expected = keys.filter((key) => key >= 'b/2' && key < 'b/3').sort();
  expect(keysOf(await scan({ range: between })).sort()).toEqual(expected);

  const found: string[] = [];
  let resumeToken: Uint8Array = new Uint8Array();
  for (let through = 0; ; through++) {
    const responses = await scan({ range, limit: 7, resumeToken }, through);
    found.push(...keysOf(responses));
    const last = responses.at(-1) as ScanResponse;
    expect(last.progress?.rows).toBe(found.length);
    resumeToken = last.resumeToken;
    if (last.done) break;
  }
  expect(found.sort()).toEqual([...keys].sort());
  // Resuming a completed scan returns no rows.
  expect(await scan({ range, resumeToken }, 1)).toMatchObject([{ rows: [], done: true }]);
});

test('scans a group in reverse, resumes through any node, and rejects the token for a forward scan', async () => {
  const group = Buffer.from('backwards');
  const all = names(25, 'r').sort();
  await Promise.all(
    all.map((name, at) =>
      node(at).put({ key: { bucket: 'rows', group, groupKey: Buffer.from(name) }, value: value(name) }),
    ),
  );
  const request = { range: { bucket: 'rows', group }, reverse: true };
  const found: string[] = [];
  let resumeToken: Uint8Array = new Uint8Array();
  for (let through = 0; ; through++) {
    const responses = await scan({ ...request, limit: 7, resumeToken }, through);
    for (const { rows } of responses)
      found.push(...rows.map(({ key }) => Buffer.from(key?.groupKey ?? []).toString()));
    const last = responses.at(-1) as ScanResponse;
    resumeToken = last.resumeToken;
    if (last.done) break;
  }
  expect(found).toEqual(all.toReversed());
  expect(await scan({ ...request, resumeToken }, 1)).toMatchObject([{ rows: [], done: true }]);
  const forwards = await failureOf((options) => drain({ ...request, reverse: false, resumeToken }, options));
  expect(forwards).toMatchObject({ code: 3, detail: { reason: 29, field: 'resume_token' } });
  for (const range of [{ bucket: 'rows' }, { bucket: 'rows', group: Buffer.alloc(0) }]) {
    const failure = await failureOf((options) => drain({ range, reverse: true }, options));
    expect(failure).toMatchObject({ code: 3, detail: { reason: 21, field: 'reverse' } });
  }
});

test('lists every group of a bucket exactly once, resuming through any node', async () => {
  const key = (group: string, name: string) => ({
    bucket: 'single',
    group: Buffer.from(group),
    groupKey: Buffer.from(name),
  });
  const groups = names(40, 'team/').sort();
  await Promise.all(
    groups.flatMap((group, at) =>
      names(at === 3 ? 300 : (at % 3) + 1).map((name) =>
        node(at).put({ key: key(group, name), value: value('v') }),
      ),
    ),
  );
  await node(0).put({ key: key('gone', 'a'), value: value('v') });
  await node(0).delete({ key: key('gone', 'a') });
  const found: string[] = [];
  let resumeToken: Uint8Array = new Uint8Array();
  for (let through = 0; ; through++) {
    const request = { range: { bucket: 'single' }, content: Content.CONTENT_GROUPS, limit: 7, resumeToken };
    const responses = await scan(request, through);
    const rows = responses.flatMap((response) => response.rows);
    expect(rows.every((row) => row.key?.key.length === 0 && row.key.groupKey?.length === 0)).toBe(true);
    found.push(...rows.map((row) => Buffer.from(row.key?.group ?? []).toString()));
    const last = responses.at(-1) as ScanResponse;
    resumeToken = last.resumeToken;
    if (last.done) break;
  }
  expect(found.sort()).toEqual(groups);
  const bounded = { range: { bucket: 'single', prefix: Buffer.from('t') }, content: Content.CONTENT_GROUPS };
  const failure = await failureOf((options) => drain(bounded, options));
  expect(failure).toMatchObject({ code: 3, detail: { reason: 21, field: 'range' } });
});

test('rejects an invalid resume token, a token from another scan and an unknown content type', async () => {
  const [{ resumeToken }] = (await scan({ range: { bucket: 'rows' }, limit: 1 })) as [ScanResponse];
  const rejections: readonly [Partial<ScanRequest>, number, string][] = [
    [{ resumeToken, content: Content.CONTENT_VERSIONS }, 29, 'resume_token'],
    [{ resumeToken: Buffer.from('no token') }, 29, 'resume_token'],
    [{ content: 9 as Content }, 21, 'content'],
  ];
  for (const [request, reason, field] of rejections) {
    const failure = await failureOf((options) => drain({ range: { bucket: 'rows' }, ...request }, options));
    expect(failure).toMatchObject({ code: 3, detail: { reason, field } });
  }
});

async function drain(request: Request, options: Parameters<KeyValueServiceClient['scan']>[1]): Promise<void> {
  for await (const _ of node(0).scan(request, options));
}

test.each(['rows', 'last', 'locks'])(
  'stores the keys of a group in one partition, in order: %s',
  async (bucket) => {
    const group = Buffer.from('user/7');
    const key = (name: string) => ({ bucket, group, groupKey: Buffer.from(name) });
    const all = names(30, 'g');
    await Promise.all(all.map((name, at) => node(at).put({ key: key(name), value: value(name) })));
    await node(0).put({ key: { bucket, key: Buffer.from('g1') }, value: value('without') });
    expect((await node(1).get({ key: key('g1') })).versions[0]?.body).toMatchObject({ value: value('g1') });
    const [{ clients }] = cluster.nodes as [(typeof cluster.nodes)[0]];
    const placed = await Promise.all(
      all.slice(0, 5).map((name) => clients.topology.locate({ key: key(name) })),
    );
    expect(new Set(placed.map(({ token }) => token)).size).toBe(1);

    const found = async (request: Request): Promise<string[]> => {
      const rows = (await scan({ ...request, range: { bucket, ...request.range } }, 2)).flatMap(
        (response) => response.rows,
      );
      return rows.map((row) => Buffer.from(row.key?.groupKey ?? row.key?.key ?? []).toString());
    };
    expect(await found({ range: { group } })).toEqual([...all].sort());
    expect(await found({ range: { group, start: Buffer.from('g2') }, limit: 2 })).toEqual(['g2', 'g20']);
    expect(await found({ range: { group }, reverse: true })).toEqual([...all].sort().reverse());
    expect(await found({ range: { group, end: Buffer.from('g2') }, reverse: true, limit: 2 })).toEqual([
      'g19',
      'g18',
    ]);
    expect(await found({ range: { group: Buffer.alloc(0), prefix: Buffer.from('g') } })).toEqual(['g1']);
    expect((await found({})).filter((name) => name === 'g1')).toHaveLength(2);
    const [first] = await scan({ range: { bucket, group }, limit: 3 });
    const rest = await scan(
      { range: { bucket, group }, resumeToken: first?.resumeToken ?? Buffer.alloc(0) },
      1,
    );
    expect(rest.flatMap(({ rows }) => rows)).toHaveLength(27);
    const resumeToken = rest.at(-1)?.resumeToken ?? Buffer.alloc(0);
    expect(await scan({ range: { bucket, group }, resumeToken })).toMatchObject([{ rows: [], done: true }]);
  },
);
