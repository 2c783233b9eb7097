/** Watches on four nodes with three replicas per key, so every node has to follow peers for some keys. */

import { crc32 } from 'node:zlib';
import { createClient } from 'nice-grpc';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { allKeys, recordRangeOf } from '../../src/core/scan/key-range.ts';
import { StreamTokens } from '../../src/core/scan/stream-tokens.ts';
import { type WatchTokens, watchTokenForm } from '../../src/core/watch/resume-point.ts';
import { digest64 } from '../../src/env/xxhash.ts';
import { GetResponse_State } from '../../src/gen/kindred/v1/kv.ts';
import {
  type WatchRequest,
  type WatchResponse,
  WatchServiceDefinition,
} from '../../src/gen/kindred/v1/watch.ts';
import { type LocalNode, type LocalNodes, startLocalNodes } from '../support/clusters/local-nodes.ts';
import { until } from '../support/clusters/real-cluster.ts';
import { failureOf } from '../support/grpc/client-port.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';

const buckets = [
  { name: 'shop' },
  { name: 'last', conflict_policy: 'last-write-wins' },
  { name: 'exact', conflict_policy: 'linearizable' },
];
let cluster: LocalNodes;

beforeAll(async () => {
  cluster = await startLocalNodes(4, { buckets, anti_entropy: { interval_ms: 200 } });
});

afterAll(async () => await cluster?.stop());

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const everything = (bucket: string, prefix = ''): WatchRequest['target'] => ({
  $case: 'range',
  value: { bucket, prefix: bytes(prefix), start: bytes(''), end: bytes('') },
});

function nodeAt(index: number): LocalNode {
  return cluster.nodes[index] as LocalNode;
}

/** A running watch and the messages that it has received. */
class Watching {
  readonly messages: WatchResponse[] = [];
  ended: unknown;
  readonly #abort = new AbortController();
  readonly #done: Promise<void>;

  constructor(node: LocalNode, request: Partial<WatchRequest>) {
    const client = createClient(WatchServiceDefinition, node.clients.channel);
    const { signal } = this.#abort;
    this.#done = (async () => {
      for await (const message of client.watch(request, { signal })) this.messages.push(message);
    })().catch((error: unknown) => {
      this.ended = error;
    });
  }

  get token(): Uint8Array {
    return this.messages.at(-1)?.resumeToken ?? new Uint8Array();
  }

  /** The last reported state of each key, as text. */
  get values(): Readonly<Record<string, string>> {
    const values: Record<string, string> = {};
    for (const { key, state } of this.messages.flatMap(({ changes }) => changes))
      values[Buffer.from(key?.key ?? []).toString()] = textOf(state);
    return values;
  }

  async has(condition: (message: WatchResponse) => boolean): Promise<void> {
    await until(async () => this.messages.some(condition));
  }

  async stop(): Promise<void> {
    this.#abort.abort();
    await this.#done;
  }
}

function textOf(state: WatchResponse['changes'][number]['state']): string {
  if (state?.state === GetResponse_State.STATE_ABSENT) return '(absent)';
  return (state?.versions ?? [])
    .map(({ body }) =>
      body?.$case === 'value' ? Buffer.from(body.value.data).toString() : (body?.$case ?? ''),
    )
    .join('|');
}

/** Returns the scope to which the watch service binds its resume tokens. */
function scopeOf(tokens: WatchTokens, bucket: string, prefix: string): Uint8Array {
  const { from, to } = recordRangeOf(bucket, { ...allKeys, prefix: bytes(prefix) });
  return tokens.scopeOf(Buffer.concat([Buffer.from([from.length, 0]), from, to]));
}

async function put(node: LocalNode, bucket: string, key: string, value: string): Promise<void> {
  await retryingClient(node.clients).put({ key: { bucket, key: bytes(key) }, value: { data: bytes(value) } });
}

test.each(['shop', 'last', 'exact'])(
  'bucket %s: a watch on one node reports changes made through any node',
  async (bucket) => {
    await put(nodeAt(0), bucket, 'before', '1');
    const watching = new Watching(nodeAt(3), { target: everything(bucket) });
    const current = new Watching(nodeAt(1), { target: everything(bucket), includeCurrent: true });
    await Promise.all([watching.has(({ synced }) => synced), current.has(({ synced }) => synced)]);
    expect(current.values).toEqual({ before: '1' });
    const expected: Record<string, string> = {};
    for (let count = 0; count < 40; count++) {
      await put(nodeAt(count % 4), bucket, `key ${count}`, String(count));
      expected[`key ${count}`] = String(count);
    }
    await retryingClient(nodeAt(2).clients).delete({ key: { bucket, key: bytes('before') } });
    expected['before'] = '(absent)';
    await expect.poll(() => [watching.values, current.values]).toEqual([expected, expected]);
    expect(watching.messages.some(({ gap }) => gap)).toBe(false);
    await Promise.all([watching.stop(), current.stop()]);
  },
);

test('a single-key watch reports only that key, and resumes through another node', async () => {
  const target = { $case: 'key', value: { bucket: '', key: bytes('followed') } } as const;
  const first = new Watching(nodeAt(0), { target });
  await first.has(({ synced }) => synced);
  await put(nodeAt(1), 'default', 'followed', 'one');
  await put(nodeAt(1), 'default', 'another', 'x');
  await until(async () => first.values['followed'] === 'one');
  await first.stop();
  await put(nodeAt(2), 'default', 'followed', 'two');
  const second = new Watching(nodeAt(3), { target, resumeToken: first.token });
  await until(async () => second.values['followed'] === 'two');
  expect(second.messages.some(({ gap }) => gap)).toBe(false);
  expect([...Object.keys(first.values), ...Object.keys(second.values)]).toEqual(['followed', 'followed']);
  await second.stop();
});

test('rejects invalid requests and names the field', async () => {
  const client = createClient(WatchServiceDefinition, nodeAt(0).clients.channel);
  const rejected = async (request: Partial<WatchRequest>): Promise<string> =>
    (
      await failureOf(async (options) => {
        for await (const _ of client.watch(request, options)) return;
      })
    ).details;
  expect(await rejected({})).toContain('target: is required');
  expect(await rejected({ target: everything('nowhere') })).toContain('no bucket "nowhere"');
  expect(await rejected({ target: everything('shop', 'a'.repeat(1_025)) })).toContain('range.prefix');
  expect(await rejected({ target: everything('shop'), resumeToken: bytes('x') })).toContain('resume_token');
});

test('a watch that cannot resume reports a gap and then all current values', async () => {
  const range = {
    $case: 'range',
    value: { bucket: 'last', prefix: bytes('key 1'), start: bytes(''), end: bytes('') },
  } as const;
  const before = new Watching(nodeAt(0), { target: range, includeCurrent: true });
  await before.has(({ synced }) => synced);
  await before.stop();
  const tokens = new StreamTokens(watchTokenForm, bytes('local'), digest64, crc32);
  const scope = scopeOf(tokens, 'last', 'key 1');
  const lost = { isSynced: true, plan: 0, map: 0, places: [], others: [], ahead: [] };
  const after = new Watching(nodeAt(0), {
    target: range,
    includeCurrent: true,
    resumeToken: tokens.encode(lost, scope),
  });
  await after.has(({ synced }) => synced);
  expect(after.messages[0]?.gap).toBe(true);
  expect(Object.keys(before.values).length).toBeGreaterThan(5);
  expect(after.values).toEqual(before.values);
  await after.stop();
});

test('a watch resumes on another replica without a gap after the followed replica restarts', async () => {
  const tokens = new StreamTokens(watchTokenForm, bytes('local'), digest64, crc32);
  const scope = scopeOf(tokens, 'shop', '');
  const before = new Watching(nodeAt(0), { target: everything('shop') });
  await before.has(({ synced }) => synced);
  await until(async () => {
    await put(nodeAt(0), 'shop', 'heartbeat', String(Math.random()));
    return tokens.decode(before.token, scope, '').others.length === 3;
  });
  await before.stop();
  await put(nodeAt(1), 'shop', 'while away', 'x');
  // Simulate the restart, which gives the replica's change log a new ID.
  const point = tokens.decode(before.token, scope, '');
  const places = point.places.map((place, at) => (at === 0 ? { ...place, log: place.log - 1 } : place));
  const resumeToken = tokens.encode({ ...point, places }, scope);
  const after = new Watching(nodeAt(2), { target: everything('shop'), resumeToken });
  await until(async () => after.values['while away'] === 'x');
  expect(after.messages.some(({ gap }) => gap)).toBe(false);
  await after.stop();
});

// This test must run last, because it stops a node.
test('a stopping node ends its watches, and a watch that followed it fails over to another replica', async () => {
  const following = new Watching(nodeAt(0), { target: everything('shop'), includeCurrent: true });
  await following.has(({ synced }) => synced);
  // The token names this node, and one peer for the keys that this node doesn't replicate.
  const replicas = following.messages.at(-1)?.resumeToken ?? bytes('');
  const followed = cluster.nodes.slice(1).find(({ id }) => Buffer.from(replicas).includes(id)) as LocalNode;
  const through = new Watching(followed, { target: everything('shop') });
  await through.has(({ synced }) => synced);
  // Wait until anti-entropy has supplied resume positions on the other replicas.
  await until(async () => {
    const tokens = new StreamTokens(watchTokenForm, bytes('local'), digest64, crc32);
    const scope = scopeOf(tokens, 'shop', '');
    await put(nodeAt(0), 'shop', 'heartbeat', String(Math.random()));
    return tokens.decode(following.token, scope, '').others.length === 3;
  });
  await followed.node.stop({ deadlineMs: 1_000 });
  await until(async () => through.ended !== undefined);
  expect(String(through.ended)).toContain('shutting down');
  const left = cluster.nodes.filter((node) => node !== followed);
  for (let count = 0; count < 20; count++)
    await put(left[count % 3] as LocalNode, 'shop', `later ${count}`, 'x');
  await until(async () =>
    Array.from({ length: 20 }, (_, at) => `later ${at}`).every((key) => key in following.values),
  );
  expect(following.messages.some(({ gap }) => gap)).toBe(false);
  await following.stop();
});
