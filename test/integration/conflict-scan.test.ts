// @module-tag gate

/** `ScanRequest.conflicts_only` on a three-node cluster. */

import { afterAll, beforeAll, expect, test, vi } from 'vitest';
import {
  ScanRequest_Content as Content,
  type KeyValueServiceClient,
  type ScanResponse,
} from '../../src/gen/kindred/v1/kv.ts';
import { BlindWrite, ConflictMode, ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';

type Request = Parameters<KeyValueServiceClient['scan']>[0];

let cluster: LocalNodes;
const node = (index: number) => cluster.nodes[index % 3]?.clients.keyValue as KeyValueServiceClient;
const at = (value: ConsistencyLevel) => ({ strength: { $case: 'consistency', value } }) as const;
const options = at(ConsistencyLevel.CONSISTENCY_LEVEL_ALL);
const keyOf = (name: string, bucket = 'default') => ({ bucket, key: Buffer.from(name) });
const conflicts = ['a/1', 'a/2', 'b/1', 'deleted-and-put'];

function addSibling(key: object, text: string) {
  const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;
  return node(0).put({ key, value: { data: Buffer.from(text) }, causality, options });
}

async function scan(request: Request, through = 0): Promise<readonly ScanResponse[]> {
  const responses: ScanResponse[] = [];
  for await (const response of node(through).scan({ range: {}, conflictsOnly: true, ...request }))
    responses.push(response);
  return responses;
}

const rowsOf = (responses: readonly ScanResponse[]) => responses.flatMap(({ rows }) => rows);
const keysOf = (responses: readonly ScanResponse[]): string[] =>
  rowsOf(responses).map(({ key }) => Buffer.from(key?.key ?? []).toString());

beforeAll(async () => {
  const buckets = [
    { name: 'default' },
    { name: 'grouped' },
    { name: 'last', conflict_policy: 'last-write-wins' },
    { name: 'locks', conflict_policy: 'linearizable' },
  ];
  cluster = await startLocalNodes(3, { buckets });
  for (const name of ['a/1', 'a/2', 'b/1', 'resolved']) {
    await addSibling(keyOf(name), 'red');
    await addSibling(keyOf(name), 'blue');
  }
  await node(0).put({ key: keyOf('resolved'), value: {}, options });
  for (let index = 0; index < 20; index++) await addSibling(keyOf(`a/plain${index}`), 'only');
  const changes = [{ change: { $case: 'count', value: '1' } } as const];
  await node(0).update({ key: keyOf('counter'), changes, options });

  const key = keyOf('deleted-and-put');
  const { context } = await addSibling(key, 'first');
  await node(0).delete({ key, causality: { $case: 'context', value: context }, options });
  await node(0).put({ key, value: {}, causality: { $case: 'context', value: context }, options });
});

afterAll(() => cluster.stop());

test.each([
  ConsistencyLevel.CONSISTENCY_LEVEL_ONE,
  ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM,
  ConsistencyLevel.CONSISTENCY_LEVEL_ALL,
])('lists and counts exactly the keys for which Get returns siblings, at level %i', async (level) => {
  const all = rowsOf(await scan({ conflictsOnly: false }));
  const reads = await Promise.all(all.map(({ key }) => node(1).get({ key, options: at(level) })));
  expect(reads.filter(({ versions }) => versions.length > 1)).toHaveLength(conflicts.length);
  expect(keysOf(await scan({ options: at(level) }, level)).sort()).toEqual(conflicts);
  const counted = await scan({ options: at(level), content: Content.CONTENT_COUNT });
  expect(counted.at(-1)).toMatchObject({ done: true, rows: [], progress: { rows: conflicts.length } });
});

test('PICK_LATEST hides neither keys nor siblings', async () => {
  const onConflict = ConflictMode.CONFLICT_MODE_PICK_LATEST;
  const rows = rowsOf(await scan({ content: Content.CONTENT_VERSIONS, options: { onConflict } }));
  expect(rows.map(({ result }) => result?.versions.length)).toEqual(conflicts.map(() => 2));
});

test('the limit counts conflicts, and any node resumes the scan', async () => {
  const pages: string[][] = [];
  let last: ScanResponse | undefined;
  while (last?.done !== true) {
    const responses = await scan({ limit: 1, resumeToken: last?.resumeToken ?? Buffer.of() }, pages.length);
    pages.push(keysOf(responses));
    last = responses.at(-1);
  }
  expect(pages.map(({ length }) => length)).toEqual([...conflicts.map(() => 1), 0]);
  expect(pages.flat().sort()).toEqual(conflicts);
});

test('a token works only with the filter that it came from, and false equals unset', async () => {
  const tokenOf = async (conflictsOnly: boolean | undefined) =>
    (await scan({ limit: 1, conflictsOnly })).at(-1)?.resumeToken ?? Buffer.of();
  const [plain, filtered] = [await tokenOf(undefined), await tokenOf(true)];
  expect((await scan({ resumeToken: plain, conflictsOnly: false })).at(-1)?.done).toBe(true);
  await expect(scan({ resumeToken: plain })).rejects.toThrow('belongs to a different request');
  await expect(scan({ resumeToken: filtered, conflictsOnly: false })).rejects.toThrow(
    'belongs to a different request',
  );
});

test('a scan that finds nothing sends a usable token before it ends', async () => {
  // The values fill more than one page.
  for (let index = 0; index < 8; index++)
    await node(0).put({ key: keyOf(`large/${index}`), value: { data: Buffer.alloc(500_000) } });
  const range = { prefix: Buffer.from('large/') };
  const [first] = await scan({ range });
  expect(first).toMatchObject({ rows: [], done: false });
  const rest = await scan({ range, resumeToken: first?.resumeToken ?? Buffer.of() });
  expect(rest.at(-1)).toMatchObject({ done: true, progress: { rows: 0 } });
});

test('applies prefixes and groups, and rejects a listing of groups', async () => {
  expect(keysOf(await scan({ range: { prefix: Buffer.from('a/') } })).sort()).toEqual(['a/1', 'a/2']);
  const range = { bucket: 'grouped', group: Buffer.from('g') };
  for (const [index, name] of ['x', 'x', 'y', 'z', 'z'].entries())
    await addSibling({ ...range, groupKey: Buffer.from(name) }, `${index}`);
  const rows = rowsOf(await scan({ range, reverse: true }));
  expect(rows.map(({ key }) => Buffer.from(key?.groupKey ?? []).toString())).toEqual(['z', 'x']);
  await expect(scan({ content: Content.CONTENT_GROUPS })).rejects.toThrow('conflicts_only');
});

test.each(['last', 'locks'])('a bucket without siblings has no conflicts: %s', async (bucket) => {
  for (const index of [0, 1]) await node(index).put({ key: keyOf('k', bucket), value: {} });
  const responses = await scan({ range: { bucket }, content: Content.CONTENT_VERSIONS });
  expect(responses.at(-1)).toMatchObject({ done: true, progress: { rows: 0 } });
});

test('finds a conflict that the scanning replica has not stored yet', async () => {
  const key = keyOf('late', 'grouped');
  await addSibling(key, 'red');
  const { engine, node: lagging } = cluster.nodes[2] as LocalNode;
  const release = engine.hold();
  const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;
  await node(0).put({ key, value: {}, causality });
  // The replicas' pages differ, so the scan reads the key. That read may wait for the disk.
  const read = lagging.coordinator.read.bind(lagging.coordinator);
  const reads = vi.spyOn(lagging.coordinator, 'read').mockImplementation((operation) => {
    release();
    return read(operation);
  });
  const range = { bucket: 'grouped', prefix: key.key };
  const onConflict = ConflictMode.CONFLICT_MODE_PICK_LATEST;
  expect(keysOf(await scan({ range, options: { onConflict } }, 2))).toEqual(['late']);
  expect(reads).toHaveBeenCalled();
});
