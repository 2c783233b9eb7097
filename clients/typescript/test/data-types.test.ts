import { Status } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { reject } from '../../../test/support/grpc/scripted-server.ts';
import {
  GetResponse,
  type RunningTotal,
  type UpdateRequest,
  UpdateResponse,
} from '../src/gen/kindred/v1/kv.ts';
import {
  ErrorReason,
  MergedValue,
  ReadReport,
  WriteOutcome,
  WriteReport,
} from '../src/gen/kindred/v1/types.ts';
import { clientOf, failureOf, node } from './support/fixtures.ts';

const report = WriteReport.fromPartial({});

/** Starts a node that sums the additions it receives, and holds a set. */
async function tallyNode(requests: UpdateRequest[], failures = 0): Promise<Awaited<ReturnType<typeof node>>> {
  let left = failures;
  let count = 0n;
  const value = (): MergedValue =>
    MergedValue.fromPartial({
      count: String(count),
      fields: { tags: { set: { members: [Buffer.from('red')] } } },
    });
  return node({
    update: async (request, context) => {
      requests.push(request);
      if (left-- > 0) {
        reject(context, Status.UNAVAILABLE, 'later', {
          writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN,
          safeToRetry: true,
        });
      }
      for (const { change } of request.changes) if (change?.$case === 'count') count += BigInt(change.value);
      return UpdateResponse.fromPartial({ value: value(), report });
    },
    get: () =>
      GetResponse.fromPartial({
        state: 1,
        versions: [{ body: { $case: 'merged', value: value() } }],
        report: ReadReport.fromPartial({}),
      }),
  });
}

test('a counter combines simultaneous additions, and those made during a call', async () => {
  const requests: UpdateRequest[] = [];
  const visits = clientOf([await tallyNode(requests)]).counter('b', 'visits');
  const atOnce = [visits.add(), visits.add(3)];
  // After this, the additions are in flight but have no response yet.
  await Promise.resolve();
  const meanwhile = [visits.add(2), visits.subtract(1), visits.add(2n ** 60n)];
  const sum = 2n ** 60n + 5n;
  expect(await Promise.all([...atOnce, ...meanwhile])).toEqual([1n, 4n, 6n, 5n, sum]);
  expect(requests.map(({ changes }) => changes[0]?.change?.value)).toEqual(['4', String(sum - 4n)]);
  expect(await visits.value()).toBe(sum);
  expect(() => visits.add(0.5)).toThrow(RangeError);
});

test("a read asks for the data, regardless of the client's defaults", async () => {
  const server = await node({
    get: ({ options }) =>
      GetResponse.fromPartial({
        state: 1,
        versions: [{ body: { $case: 'merged', value: options?.omitData ? {} : { count: '7' } } }],
      }),
  });
  const client = clientOf([server], { read: { omitData: true } });
  expect(await client.counter('b', 'visits').value()).toBe(7n);
});

test('a value that is too large for the response is read from a replica that has the change', async () => {
  const context = Buffer.from('written');
  const server = await node({
    update: async () => UpdateResponse.fromPartial({ context, report }),
    get: ({ options }) => {
      const count = context.equals(options?.minContext ?? Buffer.alloc(0)) ? '5' : '0';
      return GetResponse.fromPartial({
        state: 1,
        versions: [{ body: { $case: 'merged', value: { count } } }],
      });
    },
  });
  expect(await clientOf([server]).counter('b', 'visits').add(5)).toBe(5n);
});

test('a failed addition that nobody awaits is not an unhandled rejection', async () => {
  const unhandled = vi.fn();
  process.on('unhandledRejection', unhandled);
  onTestFinished(() => void process.off('unhandledRejection', unhandled));
  const visits = clientOf([await tallyNode([], 1)], { attempts: 1 }).counter('b', 'visits');
  void visits.add();
  await expect(visits.add()).rejects.toThrow('later');
  expect(await visits.add()).toBe(1n);
  expect(unhandled).not.toHaveBeenCalled();
});

test('the values of combined additions saturate, as the count does', async () => {
  const largest = 2n ** 63n - 1n;
  const visits = clientOf([await tallyNode([])]).counter('b', 'visits');
  await visits.add(largest - 1n);
  const values = await Promise.all([visits.add(0), visits.add(5), visits.add(-5)]);
  expect(values).toEqual([largest - 1n, largest, largest - 1n]);
});

test('an exact counter sends running totals that exclude failed additions', async () => {
  const totals: (RunningTotal | undefined)[] = [];
  const failures = [undefined, undefined, 'UNKNOWN', undefined, 'NOT_APPLIED', undefined, undefined] as const;
  const client = clientOf([
    await node({
      update: async ({ changes: [{ change } = {}] }, context) => {
        const total = change?.$case === 'runningTotal' ? change.value : undefined;
        const outcome = failures[totals.push(total) - 1];
        if (outcome !== undefined)
          reject(context, outcome === 'UNKNOWN' ? Status.ABORTED : Status.FAILED_PRECONDITION, 'no', {
            reason: ErrorReason.ERROR_REASON_WRITER_EXPIRED,
            writeOutcome: WriteOutcome[`WRITE_OUTCOME_${outcome}`],
          });
        const isFirst = total?.writerId.length === 0;
        const value = { count: total?.total ?? '0' };
        return UpdateResponse.fromPartial({ value, report, ...(isFirst && { writerId: Buffer.from('w') }) });
      },
    }),
  ]);
  const visits = client.counter('b', 'visits', { exact: true });
  expect(await visits.add(5)).toBe(5n);
  await expect(visits.add(2)).rejects.toMatchObject({ reason: 'WRITER_EXPIRED', outcome: 'UNKNOWN' });
  // This attempt definitely added nothing, so it is retried under a new writer ID.
  await expect(visits.add(3)).resolves.toBe(3n);
  expect(totals.map((total) => total && [total.writerId.length, total.sequence, total.total])).toEqual([
    [0, 0, '0'],
    [1, 1, '5'],
    [1, 2, '7'],
    [0, 0, '0'],
    [1, 1, '3'],
    [0, 0, '0'],
    [1, 1, '3'],
  ]);
});

/** Starts a node that counts running totals. `script` overrides the responses to the calls with the given numbers. */
async function countingNode(totals: string[], script: Record<number, ErrorReason | 'no value'>) {
  return await node({
    update: async ({ changes: [{ change } = {}] }, context) => {
      const total = change?.$case === 'runningTotal' ? change.value : undefined;
      const scripted = script[totals.push(total?.total ?? '') - 1];
      if (typeof scripted === 'number') {
        const isExpired = scripted === ErrorReason.ERROR_REASON_WRITER_EXPIRED;
        const { WRITE_OUTCOME_NOT_APPLIED, WRITE_OUTCOME_UNKNOWN } = WriteOutcome;
        const writeOutcome = isExpired ? WRITE_OUTCOME_NOT_APPLIED : WRITE_OUTCOME_UNKNOWN;
        reject(context, Status.ABORTED, 'no', { reason: scripted, writeOutcome });
      }
      const isFirst = total?.writerId.length === 0;
      const value = scripted === 'no value' ? undefined : { count: total?.total ?? '0' };
      return UpdateResponse.fromPartial({ value, report, ...(isFirst && { writerId: Buffer.from('w') }) });
    },
    get: (_, context) => reject(context, Status.PERMISSION_DENIED, 'may only write', {}),
  });
}

test('an exact counter reports when a failed addition may still count', async () => {
  const { ERROR_REASON_CONTENTION: lost, ERROR_REASON_WRITER_EXPIRED: expired } = ErrorReason;
  const totals: string[] = [];
  const client = clientOf([await countingNode(totals, { 1: lost, 2: expired, 5: expired })]);
  const visits = client.counter('b', 'visits', { exact: true });
  expect((await failureOf(visits.add(5))).outcome).toBe('UNKNOWN');
  expect((await failureOf(visits.add(2))).reason).toBe('WRITER_EXPIRED');
  expect(await visits.add(3)).toBe(3n);
  // No addition is uncertain, so the counter starts a new row automatically.
  expect(await visits.add(4)).toBe(4n);
  expect(totals).toEqual(['0', '5', '2', '0', '3', '7', '0', '4']);
});

test('an exact counter undoes failed additions before it replaces a full row', async () => {
  const totals: string[] = [];
  const client = clientOf([await countingNode(totals, { 2: ErrorReason.ERROR_REASON_CONTENTION })]);
  const visits = client.counter('b', 'visits', { exact: true });
  await visits.add(1);
  expect((await failureOf(visits.add(2))).outcome).toBe('UNKNOWN');
  expect(await visits.add(2n ** 63n - 1n)).toBe(2n ** 63n - 1n);
  expect(totals).toEqual(['0', '1', '3', '1', '0', String(2n ** 63n - 1n)]);
});

test('an addition that would overflow one change goes into the next', async () => {
  const requests: UpdateRequest[] = [];
  const visits = clientOf([await tallyNode(requests)]).counter('b', 'visits');
  await Promise.all([visits.add(2n ** 63n - 1n), visits.add(1), visits.add(-3)]);
  expect(requests.map(({ changes }) => changes[0]?.change?.value)).toEqual([String(2n ** 63n - 1n), '-2']);
  expect(() => visits.add(2n ** 63n)).toThrow(RangeError);
});

test('an exact counter works for a write-only client', async () => {
  const totals: string[] = [];
  const client = clientOf([await countingNode(totals, { 0: 'no value', 1: 'no value' })]);
  const visits = client.counter('b', 'visits', { exact: true });
  expect((await failureOf(visits.add(5))).outcome).toBe('NONE');
  expect(await visits.add(2)).toBe(7n);
});

test('a retry is flagged and reuses the request ID', async () => {
  const requests: UpdateRequest[] = [];
  const client = clientOf([await tallyNode(requests, 1)]);
  expect(await client.counter('b', 'visits').add()).toBe(1n);
  expect(requests.map(({ options }) => options?.retry)).toEqual([false, true]);
  expect(requests[0]?.options?.requestId).toEqual(requests[1]?.options?.requestId);
});

test('a set is a field with members, and absent fields are empty', async () => {
  const requests: UpdateRequest[] = [];
  const client = clientOf([await tallyNode(requests)]);
  const tags = client.set('b', 'k', { path: ['tags'], ttlMs: 1500 });
  expect(await tags.add('red', 'blue')).toEqual(new Set(['red']));
  expect(requests[0]).toMatchObject({
    changes: [{ path: ['tags'], change: { $case: 'set', value: { add: [{}, {}], remove: [] } } }],
    ttl: { seconds: 1, nanos: 500_000_000 },
  });
  expect([await tags.has('red'), await tags.has('green')]).toEqual([true, false]);
  const other = { path: ['constructor'] };
  expect(await client.set('b', 'k', other).values()).toEqual(new Set());
  expect(await client.flag('b', 'k', other).isEnabled()).toBe(false);
  expect(await client.register('b', 'k', other).value()).toBeUndefined();
  expect(await client.maximum('b', 'k', other).value()).toBeUndefined();
});

test('get explains how to read a CRDT', async () => {
  const client = clientOf([await tallyNode([])]);
  expect((await failureOf(client.get('b', 'visits'))).message).toContain('holds a CRDT');
});

test('a map reads all of its fields in one call', async () => {
  const value = MergedValue.fromPartial({
    fields: {
      visits: { count: '0', atLeast: '7' },
      hours: { fields: { open: { flag: false }, days: { set: { members: [Buffer.from('mon')] } } } },
    },
  });
  const get = vi.fn(() =>
    GetResponse.fromPartial({ state: 1, versions: [{ body: { $case: 'merged', value } }], report: {} }),
  );
  const client = clientOf([await node({ get })]);
  const hours = new Map(Object.entries({ open: { flag: false }, days: { set: new Set(['mon']) } }));
  expect(Object.fromEntries(await client.map('b', 'shop').value())).toStrictEqual({
    visits: { counter: 0n, maximum: 7n },
    hours: { map: hours },
  });
  expect(get).toHaveBeenCalledOnce();
  expect(await client.map('b', 'shop', { path: ['hours'] }).value()).toEqual(hours);
  expect(await client.map('b', 'shop', { path: ['missing'] }).value()).toEqual(new Map());
});
