import { Status } from 'nice-grpc';
import { describe, expect, test } from 'vitest';
import { reject } from '../../../test/support/grpc/scripted-server.ts';
import { PutResponse, TouchResponse } from '../src/gen/kindred/v1/kv.ts';
import { ErrorReason, WriteOutcome } from '../src/gen/kindred/v1/types.ts';
import type { Condition } from '../src/index.ts';
import { type FakeNode, found, stored } from './support/fake-node.ts';
import { clientOf, failureOf, node, unreachable } from './support/fixtures.ts';

const contention = {
  reason: ErrorReason.ERROR_REASON_CONTENTION,
  writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN,
  safeToRetry: true,
};
const no = (): PutResponse => PutResponse.fromPartial({ ...stored(), applied: false, revision: 7 });

describe('a false condition', () => {
  for (const [condition, outcome] of [
    ['absent', 'UNKNOWN'],
    [{ data: 'mine' }, 'UNKNOWN'],
    [{ revision: 6 }, 'NOT_APPLIED'],
  ] as const satisfies [Condition, string][]) {
    test(`after an attempt without a response: ${JSON.stringify(condition)} is ${outcome}`, async () => {
      let calls = 0;
      const busy = await node({
        put: (_, context) => {
          calls += 1;
          return calls === 1 ? reject(context, Status.ABORTED, 'busy', contention) : no();
        },
      });
      const result = await clientOf([busy]).compareAndSet('b', 'k', condition, 'mine');
      expect(result).toMatchObject({ applied: false, outcome, revision: 7 });
    });
  }

  test('makes a typed putIfAbsent fail if it may have stored the value', async () => {
    let calls = 0;
    const busy = await node({
      put: (_, context) => (++calls === 1 ? reject(context, Status.ABORTED, 'busy', contention) : no()),
    });
    expect(await failureOf(clientOf([busy]).bucket('b').putIfAbsent('k', 1))).toMatchObject({
      code: 'ABORTED',
      outcome: 'UNKNOWN',
    });
  });

  test('is NOT_APPLIED on the first attempt', async () => {
    const result = await clientOf([await node({ put: no })]).putIfAbsent('b', 'k', 'mine');
    expect(result).toMatchObject({ applied: false, outcome: 'NOT_APPLIED' });
  });
});

test('a typed touch that loses a race does not write a single version back', async () => {
  const conflict = {
    reason: ErrorReason.ERROR_REASON_CONFLICT,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
  };
  let touches = 0;
  // The node rejects puts.
  const busy = await node({
    get: () => found('1'),
    touch: (_, context) =>
      ++touches === 1
        ? reject(context, Status.FAILED_PRECONDITION, 'changed', conflict)
        : TouchResponse.create({ applied: true }),
  });
  expect(await clientOf([busy]).bucket('b').touch('k', { never: true })).toBe(true);
});

test('a response that omits the result of the condition is an error', async () => {
  const faulty = await node({ put: stored });
  const error = await failureOf(clientOf([faulty]).putIfAbsent('b', 'k', 'mine', { attempts: 1 }));
  expect(error.outcome).toBe('UNKNOWN');
});

test('rejects an invalid condition before sending it', async () => {
  const client = clientOf([unreachable]);
  for (const [condition, field] of [
    [{ revision: -1 }, 'condition.revision'],
    ['missing', 'condition'],
    [{}, 'condition'],
    [{ revision: 1, data: 'paid' }, 'condition'],
  ] as const) {
    const error = await failureOf(client.compareAndDelete('b', 'k', condition as Condition));
    expect(error).toMatchObject({ code: 'INVALID_ARGUMENT', outcome: 'NOT_APPLIED', attempts: 0 });
    expect(error.detail?.field).toBe(field);
  }
});

describe('a write that may have been applied is flagged as a retry', () => {
  test('in a batch', async () => {
    const retries: (boolean | undefined)[][] = [];
    const fails = await node({
      async *batchWrite({ mutations }, context) {
        retries.push(
          mutations.map(({ op }) => (op?.$case === 'put' ? op.value.options?.retry : undefined) ?? false),
        );
        if (retries.length === 1) reject(context, Status.ABORTED, 'busy', contention);
        for (const index of mutations.keys())
          yield { index, status: undefined, result: { $case: 'put', value: stored() } };
      },
    });
    const puts = ['a', 'b'].map((key) => ({ kind: 'put', bucket: 'b', key, value: key }) as const);
    for await (const result of clientOf([fails]).batchWrite(puts)) expect(result.kind).toBe('ok');
    expect(retries).toEqual([
      [false, false],
      [true, true],
    ]);
  });

  test('in a pipeline', async () => {
    const retries: boolean[] = [];
    const breaks: FakeNode = await node({
      async *pipeline(requests) {
        for await (const { operations } of requests) {
          for (const { id, op } of operations) {
            if (op?.$case === 'put') retries.push(op.value.options?.retry ?? false);
            if (retries.length === 1) breaks.cut();
            else yield { results: [{ id, status: undefined, result: { $case: 'put', value: stored() } }] };
          }
        }
      },
    });
    const pipeline = clientOf([breaks]).pipeline();
    await pipeline.put('b', 'k', 'v');
    await pipeline.close();
    expect(retries).toEqual([false, true]);
  });
});
