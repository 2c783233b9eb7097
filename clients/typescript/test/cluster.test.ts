/** @module-tag slow */

import { execFile } from 'node:child_process';
import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import { RealCluster } from '../../../test/support/clusters/real-cluster.ts';
import { BatcherStream } from '../src/batcher-stream.ts';
import { Client, jsonSetUnion, Value } from '../src/index.ts';
import { failureOf } from './support/fixtures.ts';

/** The expected output of each example. */
const examples: Readonly<Record<string, RegExp>> = {
  'quickstart.js': /^\{ name: 'Ann', city: 'Oslo' \}\nvisits: 1n\n$/,
  'everyday.ts': /^\{ name: 'Ann' \}\n\[ undefined, \{ name: 'Ann' \} \]\n$/,
  'bulk-load.ts': /^2000 rows written, 0 failed\n$/,
  'errors.ts':
    /^nothing was written: BUCKET_UNKNOWN\norder 17: applied\nAbortError: the operation was cancelled\n$/,
  'locks.ts': /^Ann is captain\nBen lost to Ann\ntransferred: true\nworking with a fencing token: true\n$/,
  'sessions.ts': /^20 reads at ONE, each saw the write before it\ndone\n$/,
};

let cluster: RealCluster;
let client: Client;
let endpoints: string[];

beforeAll(async () => {
  const flags = ['--set', 'buckets=[{name: locks, conflict_policy: linearizable}]'];
  cluster = await RealCluster.start({ engine: 'memory', flags, readyWithinMs: 150_000 });
  endpoints = cluster.nodes.map(({ ports }) => `127.0.0.1:${ports.client}`);
  client = new Client(endpoints, { resolvers: { default: jsonSetUnion }, timeoutMs: 30_000 });
});

afterAll(async () => {
  client?.close();
  await cluster?.[Symbol.asyncDispose]();
});

describe('a cluster of three nodes', () => {
  test('stores a value with its attributes', async () => {
    const value = new Value(Uint8Array.of(0, 255), { contentType: 'a/b', metadata: { by: 'Ann' } });
    const written = await client.put('default', 'value', value, { ttlMs: 60_000 });
    expect(written.versionsHeld).toBe(1);
    const read = await client.get('default', 'value');
    if (read.state !== 'found') throw new Error(read.state);
    expect(read.value).toEqual(value);
    expect(read.version.dot).toEqual(written.dot);
    expect(Math.abs(read.version.writtenAt.getTime() - Date.now())).toBeLessThan(60_000);
    expect(read.version.expireTime?.getTime()).toBeGreaterThan(Date.now());
    expect(read.report.achieved).toBe('QUORUM');
  });

  test('reports an absent key with a usable context', async () => {
    const absent = await client.get('default', 'absence');
    expect(absent.state).toBe('absent');
    await client.put('default', 'absence', 'v', { context: absent.context });
    const { dot } = await client.delete('default', 'absence');
    expect(dot.counter).toBeGreaterThan(0);
    expect(await client.get('default', 'absence')).toMatchObject({ state: 'absent' });
  });

  test('keeps siblings until an update resolves them', async () => {
    const { context } = await client.put('default', 'cart', Value.json([]));
    await client.put('default', 'cart', Value.json(['eggs']), { context });
    const second = await client.put('default', 'cart', Value.json(['bread']), { context });
    expect(second.versionsHeld).toBe(2);
    const conflict = await client.get('default', 'cart');
    expect(conflict.state === 'conflict' && conflict.versions.length).toBe(2);
    const add = (current: Value | undefined): Value =>
      Value.json([...(current?.json<string[]>() ?? []), 'tea']);
    const { value } = await client.update('default', 'cart', add);
    expect(value?.json()).toEqual(['bread', 'eggs', 'tea']);
    expect(await client.get('default', 'cart')).toMatchObject({ state: 'found', value });
  });

  test('loses no concurrent updates', async () => {
    const items = Array.from({ length: 10 }, (_, i) => `item ${i}`);
    const add = (item: string) => (current: Value | undefined) =>
      Value.json([...(current?.json<string[]>() ?? []), item]);
    await Promise.all(
      items.map((item) => {
        // The updates of one client would take turns.
        const rival = new Client(endpoints, { resolvers: { default: jsonSetUnion }, timeoutMs: 30_000 });
        onTestFinished(() => rival.close());
        return rival.update('default', 'race', add(item), { updateAttempts: 100 });
      }),
    );
    const { value } = await client.update('default', 'race', () => undefined);
    expect(value?.json<string[]>().toSorted()).toEqual(items);
  });

  test('applies a request ID once', async () => {
    const requestId = crypto.getRandomValues(new Uint8Array(16));
    const first = await client.put('default', 'once', 'v', { requestId });
    const again = await client.put('default', 'once', 'v', { requestId });
    expect(again.dot).toEqual(first.dot);
    expect(await client.writeOutcome('default', 'once', requestId)).toMatchObject({
      state: 'applied',
      dot: first.dot,
    });
    expect(await client.writeOutcome('default', 'once', new Uint8Array(16))).toMatchObject({
      state: 'not-seen',
    });
  });

  test('rejects a write with a reason and a usable context', async () => {
    await client.put('default', 'taken', 'v');
    const error = await failureOf(client.put('default', 'taken', 'w', { blind: 'REJECT' }));
    expect(error).toMatchObject({
      code: 'FAILED_PRECONDITION',
      reason: 'KEY_EXISTS',
      outcome: 'NOT_APPLIED',
    });
    await client.put('default', 'taken', 'w', { context: error.detail?.context });
    const tooLong = await failureOf(client.get('default', new Uint8Array(1025)));
    expect(tooLong).toMatchObject({ reason: 'TOO_LARGE', outcome: 'NONE' });
    expect(tooLong.detail?.field).toBe('key.key');
  });

  test('touches an existing key, but not an absent one', async () => {
    await client.put('default', 'touched', 'v');
    expect(await client.touch('default', 'touched', { ttlMs: 60_000 })).toMatchObject({ applied: true });
    expect(await client.touch('default', 'untouched', { never: true })).toMatchObject({ applied: false });
  });

  test('sessions see their own writes at ONE', async () => {
    const session = client.session();
    for (let i = 0; i < 50; i++) {
      await session.put('default', 'session', String(i), { consistency: 'ONE' });
      const read = await session.get('default', 'session', { consistency: 'ONE' });
      expect(read.state === 'found' && read.value.text()).toBe(String(i));
    }
  });

  test('batches and pipelines behave like single calls', async () => {
    const keys = Array.from({ length: 200 }, (_, i) => ({ bucket: 'default', key: `many/${i}` }));
    for await (const result of client.batchWrite(
      keys.map((key) => ({ kind: 'put', ...key, value: key.key }) as const),
    )) {
      expect(result.kind).toBe('ok');
    }
    const found = new Set<number>();
    for await (const result of client.batchGet(keys)) {
      if (result.kind === 'ok' && result.answer.state === 'found') found.add(result.index);
    }
    expect(found.size).toBe(200);

    await using pipeline = client.pipeline();
    const reads = await Promise.all(keys.map(({ key }) => pipeline.get('default', key)));
    expect(reads.map((read) => read.state === 'found' && read.value.text())).toEqual(
      keys.map(({ key }) => key),
    );
    await Promise.all(keys.slice(0, 5).map(({ key }) => pipeline.delete('default', key)));
    expect(await pipeline.get('default', 'many/0')).toMatchObject({ state: 'absent' });
    await expect(pipeline.touch('default', 'many/9', { never: true })).resolves.toMatchObject({
      applied: true,
    });
  });

  test('direct routing sends each key to its first replica', async () => {
    using direct = new Client(endpoints.slice(0, 1), { directRouting: true, timeoutMs: 30_000 });
    const keys = Array.from({ length: 30 }, (_, i) => `direct/${i}`);
    const replicas = await Promise.all(
      keys.map(async (key) => (await direct.locate('default', key)).homes[0]),
    );
    expect(new Set(replicas).size).toBe(3);
    // Connecting to newly discovered nodes takes a moment.
    await expect
      .poll(async () => {
        const reads = await Promise.all(keys.map((key) => direct.get('default', key)));
        return reads.map(({ report }) => report.coordinator);
      })
      .toEqual(replicas);
  });

  test('batched calls return the same results and errors as unary calls', async () => {
    const add = vi.spyOn(BatcherStream.prototype, 'add');
    onTestFinished(() => add.mockRestore());
    // A node on a slow machine sheds load, so allow many attempts and don't compare their number.
    using single = new Client(endpoints.slice(0, 1), { timeoutMs: 240_000, attempts: 1000 });
    let keys = 0;
    const calls = async (): Promise<unknown[]> => {
      const key = `batched/${keys++}`;
      const { context } = await single.put('default', key, key);
      const read = await single.get('default', key);
      const errors = [
        await failureOf(single.put('missing', 'k', 'v')),
        await failureOf(single.get('default', '')),
      ];
      await single.delete('default', key, { context });
      return [
        read.state === 'found' && read.value.text() === key,
        (await single.get('default', key)).state,
        await single.counter('default', `${key}/count`).add(2),
        errors.map((error) => ({
          ...error,
          attempts: 1,
          message: error.message,
          requestId: error.requestId?.length,
        })),
      ];
    };
    const unary = await calls();
    const kinds = new Set<string>();
    while (kinds.size < 4) {
      for (const batched of await Promise.all(Array.from({ length: 32 }, calls)))
        expect(batched).toEqual(unary);
      for (const [kind] of add.mock.calls) kinds.add(kind);
    }
  });

  test('a process that has batched calls exits without closing its client', async () => {
    const program = `
      import { Client } from '${new URL('../src/index.ts', import.meta.url)}';
      const client = new Client('${endpoints[0]}', { timeoutMs: 240_000, attempts: 1000 });
      const isBatching = () => client.get('default', 'absent').then(() => batched > 0);
      const { BatcherStream: { prototype } } = await import('${new URL('../src/batcher-stream.ts', import.meta.url)}');
      const { add } = prototype;
      let batched = 0;
      prototype.add = function (...args) { batched++; return add.apply(this, args); };
      while (!(await Promise.all(Array.from({ length: 16 }, isBatching))).includes(true));
      console.log('done');`;
    const { stdout } = await promisify(execFile)(process.execPath, [
      '--input-type=module',
      '--eval',
      program,
    ]);
    expect(stdout).toBe('done\n');
  });

  for (const file of readdirSync(new URL('../examples/', import.meta.url))) {
    test(`example: ${file}`, async () => {
      const path = fileURLToPath(new URL(`../examples/${file}`, import.meta.url));
      const args = ['--conditions=@kindred/source', path, ...endpoints];
      const env = { ...process.env, KINDRED_ENDPOINT: `kindred://${endpoints.join(',')}` };
      const { stdout } = await promisify(execFile)(process.execPath, args, { env });
      expect(stdout).toMatch(examples[file] ?? 'the expected output of this example');
    });
  }

  test.each(['quickstart.js', 'everyday.ts'])('the README contains examples/%s', (name) => {
    const [readme, program] = ['../README.md', `../examples/${name}`].map((file) =>
      readFileSync(new URL(file, import.meta.url), 'utf8'),
    );
    expect(readme).toContain(`\`\`\`${name.slice(-2)}\n${program}\`\`\`\n`);
  });
});

describe('when a node is killed', () => {
  test('a topology watch reports the failure, and reads and writes continue', async () => {
    const stop = new AbortController();
    const states: string[] = [];
    const watching = (async () => {
      for await (const { nodes } of client.watchTopology({ signal: stop.signal })) {
        states.push(nodes.map(({ id, state }) => `${id} ${state}`).join(', '));
      }
    })();
    await expect.poll(() => states.at(-1)).toBe('n1 UP, n2 UP, n3 UP');
    await cluster.nodes[1]?.kill('SIGKILL');
    for (let i = 0; i < 50; i++) {
      await client.put('default', `after/${i}`, 'v');
      expect(await client.get('default', `after/${i}`)).toMatchObject({ state: 'found' });
    }
    await expect.poll(() => states.at(-1)).toMatch(/n1 UP, n2 (SUSPECT|FAILED), n3 UP/);
    stop.abort();
    await expect(watching).rejects.toMatchObject({ name: 'AbortError' });
  });

  test('a consistency level that cannot be met fails with a clear error', async () => {
    const error = await failureOf(client.put('default', 'k', 'v', { consistency: 'ALL', attempts: 1 }));
    expect(error).toMatchObject({ reason: 'NOT_ENOUGH_REPLICAS', outcome: 'NOT_APPLIED', attempts: 1 });
    expect(error.detail).toMatchObject({ required: 3, alive: 2 });
  });
});
