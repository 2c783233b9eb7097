import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { type GetRequest, GetResponse_State } from '../src/gen/kindred/v1/kv.ts';
import { ConflictMode } from '../src/gen/kindred/v1/types.ts';
import {
  ConflictError,
  deletion,
  type GetOptions,
  type GetResult,
  jsonSetUnion,
  KindredError,
  type PutOptions,
  type UpdateFunction,
  type UpdateOptions,
  type UpdateResult,
  Value,
  type ValueLike,
  type WriteResult,
} from '../src/index.ts';
import { updateKey } from '../src/update.ts';
import { found, stored } from './support/fake-node.ts';
import { clientOf, node } from './support/fixtures.ts';
import { MemoryKey } from './support/memory-key.ts';

function update(key: MemoryKey, change: UpdateFunction, options: UpdateOptions = {}): Promise<UpdateResult> {
  return updateKey(key, change, { ...options, timeoutMs: 120_000 });
}

function add(item: string): (current: Value | undefined) => Value {
  return (current) => Value.json([...(current?.json<string[]>() ?? []), item]);
}

describe('an update', () => {
  test('reads all versions and their data, regardless of the read defaults', async () => {
    const requests: GetRequest[] = [];
    const full = await node({
      get: (request) => {
        requests.push(request);
        return found('theirs');
      },
      put: () => stored(),
    });
    const client = clientOf([full], {
      read: { onConflict: 'PICK_LATEST', omitData: true, consistency: 'TWO', fallback: ['ONE'] },
    });
    await client.update('b', 'k', () => 'ours');
    await client.session().update('b', 'k', () => 'ours');
    expect(requests.map(({ options }) => options)).toMatchObject([
      { onConflict: ConflictMode.CONFLICT_MODE_RETURN_ALL, omitData: false, fallback: [] },
      { onConflict: ConflictMode.CONFLICT_MODE_RETURN_ALL, omitData: false, fallback: [] },
    ]);
  });

  test('writes the result of the function with the context of the read', async () => {
    const key = new MemoryKey();
    expect((await update(key, () => 'one')).value?.text()).toBe('one');
    expect((await update(key, (current) => `${current?.text()} two`)).value?.text()).toBe('one two');
    expect(key.texts).toEqual(['one two']);
  });

  test.for(['before', 'during'])('starts over if the value expires %s the write', async (when) => {
    vi.useFakeTimers({ toFake: ['Date'], now: 0 });
    onTestFinished(() => void vi.useRealTimers());
    const old = found('old');
    for (const version of old.versions) version.expireTime = { seconds: 1, nanos: 0 };
    const absent = { ...old, state: GetResponse_State.STATE_ABSENT, versions: [] };
    const written: string[] = [];
    const expiring = await node({
      get: () => (Date.now() < 1000 ? old : absent),
      put: ({ value }) => {
        vi.setSystemTime(1000);
        written.push(Buffer.from(value?.data ?? []).toString());
        return stored();
      },
    });
    await clientOf([expiring]).update('b', 'k', (current) => {
      if (when === 'before') vi.setSystemTime(1000);
      return `${current?.text() ?? ''}+`;
    });
    expect(written).toEqual(when === 'before' ? ['+'] : ['old+', '+']);
  });

  test('deletes the key or leaves it unchanged', async () => {
    const key = new MemoryKey();
    await update(key, () => 'one');
    const kept = await update(key, () => undefined);
    expect(kept.value?.text()).toBe('one');
    expect(key.writes).toBe(1);
    expect((await update(key, () => deletion)).value).toBeUndefined();
    expect(key.texts).toEqual([]);
  });

  test('resolves siblings first', async () => {
    const key = new MemoryKey();
    key.race('["eggs"]', '["bread"]');
    const { value } = await update(key, add('tea'), { resolver: jsonSetUnion });
    expect(value?.json()).toEqual(['bread', 'eggs', 'tea']);
    expect(key.texts).toEqual(['["bread","eggs","tea"]']);
  });

  test('fails on siblings without a resolver, and returns the versions and context', async () => {
    const key = new MemoryKey();
    key.race('a', 'b');
    const error = await update(key, () => 'c').catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(ConflictError);
    const conflict = error as ConflictError;
    expect(conflict).toMatchObject({ outcome: 'NOT_APPLIED', reason: 'CONFLICT' });
    expect(conflict.versions).toHaveLength(2);
    await key.put('c', { context: conflict.context });
    expect(key.texts).toEqual(['c']);
  });

  test('resolves writes that were concurrent with its own', async () => {
    const key = new MemoryKey();
    key.beforeWrite = () => {
      if (key.writes === 0) key.race('["theirs"]');
    };
    const { value, versionsHeld } = await update(key, add('ours'), { resolver: jsonSetUnion });
    expect(value?.json()).toEqual(['ours', 'theirs']);
    expect(versionsHeld).toBe(1);
    expect(key.texts).toEqual(['["ours","theirs"]']);
  });

  test('stops once another writer has merged its value', async () => {
    const key = new MemoryKey();
    const others = {
      put: key.put.bind(key),
      delete: key.delete.bind(key),
      get: async (options: GetOptions): Promise<GetResult> => {
        if (key.writes === 1) {
          const { context } = await key.get({});
          await key.put('["merged","ours"]', { context });
          key.race('["later"]');
        }
        return key.get(options);
      },
    };
    key.beforeWrite = () => {
      if (key.writes === 0) key.race('["theirs"]');
    };
    const options = { resolver: jsonSetUnion, timeoutMs: 120_000 };
    const { value, versionsHeld } = await updateKey(others, add('ours'), options);
    expect(value?.json()).toEqual(['later', 'merged', 'ours']);
    expect(versionsHeld).toBe(2);
    expect(key.writes).toBe(2);
  });

  test('succeeds among many concurrent updates, which leave one version', async () => {
    const key = new MemoryKey();
    const items = Array.from({ length: 32 }, (_, place) => `item ${place}`);
    await Promise.all(items.map((item) => update(key, add(item), { resolver: jsonSetUnion })));
    expect(key.texts).toEqual([JSON.stringify(items.sort())]);
  });

  test('succeeds if the timeout elapses while siblings remain', async () => {
    const key = new MemoryKey();
    let other = 0;
    key.beforeWrite = () => key.race(`["theirs ${other++}"]`);
    const options = { resolver: jsonSetUnion, timeoutMs: 50 };
    const { value, versionsHeld } = await updateKey(key, add('ours'), options);
    expect(value?.json()).toContain('ours');
    expect(versionsHeld).toBeGreaterThan(1);
  });

  test('finishes if the server does not know the number of versions', async () => {
    const key = new MemoryKey();
    const hinted = {
      put: async (value: ValueLike, options: PutOptions): Promise<WriteResult> => ({
        ...(await key.put(value, options)),
        // No replica is up, so the write is stored only as hints.
        versionsHeld: 0,
      }),
      delete: key.delete.bind(key),
      get: async (options: GetOptions): Promise<GetResult> => {
        if (key.writes > 0) throw rejection('BUCKET_UNKNOWN', 'UNKNOWN');
        return key.get(options);
      },
    };
    const options = { resolver: jsonSetUnion, timeoutMs: 120_000 };
    expect(await updateKey(hinted, add('ours'), options)).toMatchObject({ versionsHeld: 0 });
  });

  test('leaves the siblings of its write unresolved without a resolver', async () => {
    const key = new MemoryKey();
    key.beforeWrite = () => key.race('theirs');
    expect(await update(key, () => 'ours')).toMatchObject({ versionsHeld: 2 });
    expect(key.texts.sort()).toEqual(['ours', 'theirs']);
  });

  test('calls the function again when its write was definitely not applied', async () => {
    const key = new MemoryKey();
    let rejections = 2;
    key.beforeWrite = () => {
      if (rejections-- > 0) throw rejection('TOO_MANY_SIBLINGS', 'NOT_APPLIED');
    };
    let calls = 0;
    await update(key, () => `call ${++calls}`);
    expect(key.texts).toEqual(['call 3']);
  });

  test('does not call the function again when its write may have been applied', async () => {
    const key = new MemoryKey();
    key.beforeWrite = () => {
      throw rejection('TOO_MANY_SIBLINGS', 'UNKNOWN');
    };
    let calls = 0;
    await expect(update(key, () => `call ${++calls}`)).rejects.toMatchObject({ outcome: 'UNKNOWN' });
    expect(calls).toBe(1);
  });

  test('gives up after updateAttempts, and reports the outcome APPLIED', async () => {
    const key = new MemoryKey();
    let other = 0;
    key.beforeWrite = () => key.race(`["theirs ${other++}"]`);
    const error = await update(key, add('ours'), { resolver: jsonSetUnion, updateAttempts: 3 }).catch(
      (thrown: unknown) => thrown,
    );
    expect(error).toBeInstanceOf(ConflictError);
    expect(error).toMatchObject({ outcome: 'APPLIED', attempts: 3 });
    expect(key.writes).toBe(3);
  });

  test('gives up after updateAttempts lost races, and returns the last read', async () => {
    const key = new MemoryKey();
    key.race('theirs');
    key.beforeWrite = () => {
      throw rejection('TOO_MANY_SIBLINGS', 'NOT_APPLIED');
    };
    const error = await update(key, () => 'ours', { updateAttempts: 2 }).catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(ConflictError);
    expect(error).toMatchObject({ outcome: 'NOT_APPLIED', attempts: 2 });
    expect((error as ConflictError).versions).toHaveLength(1);
    expect((error as Error).cause).toMatchObject({ reason: 'TOO_MANY_SIBLINGS' });
  });

  test.each(['during', 'after'])('reports its lost race if time runs out %s the next read', async (when) => {
    using now = vi.spyOn(performance, 'now').mockReturnValue(0);
    const key = new MemoryKey();
    const timeout = new KindredError('no response', {
      ...rejection('BUCKET_UNKNOWN', 'UNKNOWN'),
      code: 'DEADLINE_EXCEEDED',
      detail: undefined,
    });
    const get = key.get.bind(key);
    key.beforeWrite = () => {
      key.beforeWrite = () => {
        throw timeout;
      };
      key.get = (options) => {
        now.mockReturnValue(119_999);
        return when === 'during' ? Promise.reject(timeout) : get(options);
      };
      throw rejection('TOO_MANY_SIBLINGS', 'NOT_APPLIED');
    };
    await expect(update(key, () => 'ours')).rejects.toMatchObject({
      name: 'ConflictError',
      outcome: 'NOT_APPLIED',
      attempts: 1,
    });
  });

  test('reports APPLIED if the resolver throws after the write', async () => {
    const key = new MemoryKey();
    key.beforeWrite = () => key.race('theirs');
    // This error would count as a lost race if the write itself had thrown it.
    const problem = rejection('TOO_MANY_SIBLINGS', 'NOT_APPLIED');
    let calls = 0;
    const error = await update(key, () => `call ${++calls}`, {
      resolver: () => {
        throw problem;
      },
    }).catch((thrown: unknown) => thrown);
    expect(error).toBeInstanceOf(ConflictError);
    expect(error).toMatchObject({ outcome: 'APPLIED', cause: problem });
    expect(calls).toBe(1);
    const { versions, context } = error as ConflictError;
    expect(versions).toHaveLength(2);
    key.beforeWrite = () => undefined;
    await key.put('merged', { context });
    expect(key.texts).toEqual(['merged']);
  });

  test('reports APPLIED if resolution fails for another reason', async () => {
    const key = new MemoryKey();
    key.beforeWrite = () => {
      if (key.writes > 0) throw rejection('BUCKET_UNKNOWN', 'NOT_APPLIED');
      key.race('["theirs"]');
    };
    const error = await update(key, add('ours'), { resolver: jsonSetUnion }).catch(
      (thrown: unknown) => thrown,
    );
    expect(error).toMatchObject({ name: 'ConflictError', outcome: 'APPLIED' });
    expect((error as Error).cause).toMatchObject({ reason: 'BUCKET_UNKNOWN' });
  });
});

function rejection(
  reason: 'TOO_MANY_SIBLINGS' | 'BUCKET_UNKNOWN',
  outcome: 'NOT_APPLIED' | 'UNKNOWN',
): KindredError {
  return new KindredError(reason, {
    code: 'FAILED_PRECONDITION',
    outcome,
    safeToRetry: true,
    attempts: 1,
    endpoint: undefined,
    requestId: undefined,
    detail: {
      reason,
      required: 0,
      alive: 0,
      answered: 0,
      failures: [],
      field: '',
      context: undefined,
      retryAfterMs: undefined,
      topologyEpoch: 0,
    },
  });
}
