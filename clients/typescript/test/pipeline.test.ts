import { once, setMaxListeners } from 'node:events';
import { Status } from 'nice-grpc';
import { describe, expect, test } from 'vitest';
import { reject } from '../../../test/support/grpc/scripted-server.ts';
import type { Operation, PipelineRequest, PipelineResponse } from '../src/gen/kindred/v1/kv.ts';
import { ErrorReason, WriteOutcome } from '../src/gen/kindred/v1/types.ts';
import { type FakeNode, found, stored } from './support/fake-node.ts';
import { clientOf, failureOf, manualTimeout, node, unreachable } from './support/fixtures.ts';

function resultOf({ id, op }: Operation): PipelineResponse['results'][number] {
  if (op?.$case === 'put') return { id, status: undefined, result: { $case: 'put', value: stored() } };
  const key = op?.$case === 'get' ? Buffer.from(op.value.key?.key ?? []).toString() : '';
  return { id, status: undefined, result: { $case: 'get', value: found(key) } };
}

/** Responds to each message with one result per operation, and records the traffic. */
async function* responseAll(
  requests: AsyncIterable<PipelineRequest>,
  sizes: number[] = [],
): AsyncGenerator<PipelineResponse> {
  for await (const { operations } of requests) {
    sizes.push(operations.length);
    yield { results: operations.map(resultOf) };
  }
}

describe('a pipeline', () => {
  test('returns the matching result for each operation', async () => {
    const responses = await node({ pipeline: (requests) => responseAll(requests) });
    await using pipeline = clientOf([responses]).pipeline();
    const keys = Array.from({ length: 100 }, (_, i) => `key ${i}`);
    const results = await Promise.all(keys.map((key) => pipeline.get('b', key)));
    expect(results.map((result) => result.state === 'found' && result.value.text())).toEqual(keys);
  });

  test('sends the operations of one event-loop iteration as one message of at most 1,000', {
    tags: 'gate',
  }, async () => {
    const sizes: number[] = [];
    const responses = await node({ pipeline: (requests) => responseAll(requests, sizes) });
    const client = clientOf([responses]);
    await client.pipeline().close();
    await using pipeline = client.pipeline({ inFlight: 5000 });
    await pipeline.get('b', 'connects');
    sizes.length = 0;
    await Promise.all(Array.from({ length: 2500 }, () => pipeline.put('b', 'k', 'v')));
    expect(sizes).toEqual([1000, 1000, 500]);
  });

  test('limits a message to about 1 MiB', async () => {
    const sizes: number[] = [];
    const responses = await node({ pipeline: (requests) => responseAll(requests, sizes) });
    await using pipeline = clientOf([responses]).pipeline();
    await pipeline.get('b', 'connects');
    sizes.length = 0;
    const value = Buffer.alloc(300_000);
    await Promise.all(Array.from({ length: 7 }, () => pipeline.put('b', 'k', value)));
    expect(sizes).toEqual([3, 3, 1]);
  });

  test('respects the in-flight limit', async () => {
    let inFlight = 0;
    let most = 0;
    const slow = await node({
      pipeline: async function* (requests) {
        for await (const { operations } of requests) {
          inFlight += operations.length;
          most = Math.max(most, inFlight);
          for (const operation of operations) {
            await new Promise((resolve) => setImmediate(resolve));
            inFlight -= 1;
            yield { results: [resultOf(operation)] };
          }
        }
      },
    });
    await using pipeline = clientOf([slow]).pipeline({ inFlight: 7 });
    const results: Promise<unknown>[] = [];
    for (let i = 0; i < 60; i++) {
      await pipeline.ready;
      results.push(pipeline.get('b', 'k'));
    }
    await Promise.all(results);
    expect(most).toBe(7);
  });

  test('retries pending operations with the same request IDs when the stream breaks', async () => {
    const ids: string[][] = [];
    const idsOf = ({ operations }: PipelineRequest): string[] =>
      operations.map(({ op }) =>
        op?.$case === 'put' ? Buffer.from(op.value.options?.requestId ?? []).toString('hex') : '',
      );
    const breaks: FakeNode = await node({
      pipeline: async function* (requests) {
        for await (const request of requests) {
          ids.push(idsOf(request));
          const [first, ...others] = request.operations;
          if (ids.length > 1) yield { results: request.operations.map(resultOf) };
          else if (first !== undefined) {
            yield { results: [resultOf(first)] };
            expect(others).toHaveLength(4);
            breaks.cut();
          }
        }
      },
    });
    await using pipeline = clientOf([breaks]).pipeline();
    await Promise.all(Array.from({ length: 5 }, () => pipeline.put('b', 'k', 'v')));
    const again = ids.slice(1).flat().sort();
    const first = (ids[0] as string[]).slice();
    // The first response may have been lost with the connection.
    expect(again.length).toBeGreaterThanOrEqual(4);
    for (const id of again) expect(first).toContain(id);
  });

  // grpc-js can discard responses when an error status arrives. This node omits the result instead, which looks the same.
  test.for([
    { when: 'after a response', responses: 1, outcome: 'UNKNOWN', retry: true },
    { when: 'before any response', responses: 0, outcome: 'NOT_APPLIED', retry: false },
  ])('reports $outcome if a node drains $when', async ({ responses, outcome, retry }) => {
    const retries: (boolean | undefined)[] = [];
    const drains = await node({
      pipeline: async function* (requests, context) {
        for await (const { operations } of requests) {
          for (const { op } of operations) if (op?.$case === 'put') retries.push(op.value.options?.retry);
          for (let sent = 0; sent < responses; sent++) yield { results: [] };
          reject(context, Status.UNAVAILABLE, 'draining', {
            reason: ErrorReason.ERROR_REASON_NODE_DRAINING,
            writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
            safeToRetry: true,
          });
        }
      },
    });
    await using pipeline = clientOf([drains], { timeoutMs: 600_000 }).pipeline();
    const error = await failureOf(pipeline.put('b', 'k', 'v', { attempts: 2 }));
    expect(error).toMatchObject({ reason: 'NODE_DRAINING', outcome, safeToRetry: true });
    expect(retries).toEqual([false, retry]);
  });

  test('fails only the item that failed', async () => {
    const rejects = await node({
      pipeline: async function* (requests) {
        for await (const { operations } of requests) {
          yield {
            results: operations.map((operation, place) =>
              place === 1
                ? {
                    id: operation.id,
                    result: undefined,
                    status: {
                      code: Status.FAILED_PRECONDITION,
                      message: 'there is one',
                      detail: {
                        reason: ErrorReason.ERROR_REASON_KEY_EXISTS,
                        writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
                        safeToRetry: true,
                      },
                    },
                  }
                : resultOf(operation),
            ),
          } as PipelineResponse;
        }
      },
    });
    await using pipeline = clientOf([rejects]).pipeline();
    const first = pipeline.put('b', 'a', 'v');
    const error = await failureOf(pipeline.put('b', 'b', 'v', { blind: 'REJECT' }));
    expect(error).toMatchObject({ reason: 'KEY_EXISTS', outcome: 'NOT_APPLIED', attempts: 1 });
    await first;
  });

  test('times out with an unknown outcome if the write was sent', async () => {
    const { timeoutMs, expire } = manualTimeout();
    const silent = await node({
      pipeline: async function* (requests) {
        for await (const _ of requests) {
          expire();
          yield { results: [] };
        }
      },
    });
    await using pipeline = clientOf([silent]).pipeline();
    const error = await failureOf(pipeline.put('b', 'k', 'v', { timeoutMs }));
    expect(error).toMatchObject({ code: 'DEADLINE_EXCEEDED', outcome: 'UNKNOWN' });
  });

  test('cancels a queued write as not applied', async () => {
    const { timeoutMs, expire } = manualTimeout();
    const silent = await node({
      pipeline: async function* (requests) {
        for await (const _ of requests) {
          expire();
          yield { results: [] };
        }
      },
    });
    await using pipeline = clientOf([silent]).pipeline({ inFlight: 1 });
    const controller = new AbortController();
    const first = failureOf(pipeline.put('b', 'k', 'v', { timeoutMs }));
    const second = failureOf(pipeline.put('b', 'k', 'v', { signal: controller.signal }));
    controller.abort();
    expect(await second).toMatchObject({ code: 'CANCELLED', outcome: 'NOT_APPLIED', attempts: 0 });
    expect(await first).toMatchObject({ outcome: 'UNKNOWN' });
  });

  test('keeps operations queued, and cancelable, while the node is not reading', async () => {
    const stop = new AbortController();
    // The first operation waits for the connection, so the second one can overtake it.
    let received = Number.NaN;
    const stuck = await node({
      pipeline: async function* (requests, { signal }) {
        const { value } = await requests[Symbol.asyncIterator]().next();
        received = Number(Buffer.from(value.operations[0].op.value.key.key).toString());
        stop.abort();
        await once(signal, 'abort');
        yield { results: [] };
      },
    });
    await using pipeline = clientOf([stuck], { timeoutMs: 600_000 }).pipeline();
    const value = Buffer.alloc(600_000);
    setMaxListeners(200, stop.signal);
    const errors = await Promise.all(
      Array.from({ length: 200 }, (_, at) =>
        failureOf(pipeline.put('b', `${at}`, value, { signal: stop.signal })),
      ),
    );
    expect(errors[received]).toMatchObject({ code: 'CANCELLED', outcome: 'UNKNOWN' });
    expect(errors.at(-1)).toMatchObject({ code: 'CANCELLED', outcome: 'NOT_APPLIED' });
  });

  test('resends a read that a frozen node holds, but not a write', { tags: 'gate' }, async () => {
    let isFrozen = false;
    const freezes: FakeNode = await node({
      pipeline: async function* (requests) {
        for await (const { operations } of requests) {
          isFrozen ||= operations.length === 2;
          if (isFrozen) freezes.freeze();
          else yield { results: operations.map(resultOf) };
        }
      },
    });
    const healthy = await node({ pipeline: (requests) => responseAll(requests) });
    await using pipeline = clientOf([freezes, healthy], { timeoutMs: 600_000 }).pipeline();
    const stop = new AbortController();
    // The endpoints take turns once both are connected.
    for (;;) {
      const put = pipeline.put('b', 'k', 'v', { signal: stop.signal });
      expect(await pipeline.get('b', 'k')).toMatchObject({ state: 'found' });
      if (isFrozen) {
        stop.abort();
        expect(await failureOf(put)).toMatchObject({ code: 'CANCELLED', outcome: 'UNKNOWN', attempts: 1 });
        return;
      }
      await put;
    }
  });

  test('fails only the operation that cannot be encoded', async () => {
    const responses = await node({ pipeline: (requests) => responseAll(requests) });
    await using pipeline = clientOf([responses]).pipeline();
    const invalid = failureOf(pipeline.put('b', 'k', 'v', { ttlMs: 1e30 }));
    expect(await pipeline.put('b', 'k', 'v')).toMatchObject({ versionsHeld: 1 });
    expect(await invalid).toMatchObject({ outcome: 'NOT_APPLIED', attempts: 1 });
  });

  test('moves to a new stream when the token has been renewed', async () => {
    const tokens: (string | undefined)[] = [];
    let token = 'old';
    const expires = await node({
      pipeline: async function* (requests, { metadata }) {
        tokens.push(metadata.get('authorization'));
        if (token === 'new') return yield* responseAll(requests);
        for await (const { operations } of requests) {
          token = 'new';
          const status = { code: Status.UNAUTHENTICATED, message: 'expired', detail: undefined };
          yield { results: operations.map(({ id }) => ({ id, status, result: undefined })) };
        }
      },
    });
    await using pipeline = clientOf([expires], { token: () => token }).pipeline();
    await Promise.all([pipeline.put('b', 'k', 'v'), pipeline.get('b', 'k')]);
    expect(tokens).toEqual(['Bearer old', 'Bearer new']);
  });

  test('fails operations while there is no token, and recovers afterward', { tags: 'gate' }, async () => {
    const responses = await node({ pipeline: (requests) => responseAll(requests) });
    const cause = new Error('the file is gone');
    let isGone = true;
    const token = (): string => {
      if (isGone) throw cause;
      return 'secret';
    };
    await using pipeline = clientOf([responses], { token }).pipeline({ inFlight: 1 });
    // The first operation waits for a connection. Queue enough others to overflow the stack if they failed recursively.
    const errors = await Promise.all(
      Array.from({ length: 2500 }, () => failureOf(pipeline.put('b', 'k', 'v'))),
    );
    for (const error of errors)
      expect(error).toMatchObject({ code: 'UNAUTHENTICATED', outcome: 'NOT_APPLIED', attempts: 1, cause });
    isGone = false;
    expect(await pipeline.get('b', 'k')).toMatchObject({ state: 'found' });
  });

  test('reports UNAUTHENTICATED when there is no new token', async () => {
    const rejects = await node({
      pipeline: async function* (requests) {
        for await (const { operations } of requests) {
          const status = { code: Status.UNAUTHENTICATED, message: 'who is it?', detail: undefined };
          yield { results: operations.map(({ id }) => ({ id, status, result: undefined })) };
        }
      },
    });
    let asked = 0;
    const token = (): string => {
      if (++asked > 1) throw new Error('the file is gone');
      return 'secret';
    };
    await using pipeline = clientOf([rejects], { token }).pipeline();
    const error = await failureOf(pipeline.get('b', 'k'));
    expect(error).toMatchObject({ code: 'UNAUTHENTICATED', message: 'who is it?' });
  });

  test('rejects a value that would end the stream', async () => {
    await using pipeline = clientOf([unreachable]).pipeline();
    const error = await failureOf(pipeline.put('b', 'k', Buffer.alloc(5_000_000)));
    expect(error).toMatchObject({ reason: 'TOO_LARGE', outcome: 'NOT_APPLIED', attempts: 0 });
    expect(error.detail?.field).toBe('value.data');
  });

  test('fails when no node is reachable', async () => {
    await using pipeline = clientOf([unreachable]).pipeline();
    const error = await failureOf(pipeline.put('b', 'k', 'v'));
    expect(error).toMatchObject({ code: 'UNAVAILABLE', outcome: 'NOT_APPLIED', attempts: 4 });
  });

  test('closes once idle, even if the node does not end the stream', { tags: 'gate' }, async () => {
    const { timeoutMs, expire } = manualTimeout();
    let cancelled = 0;
    const endless = await node({
      pipeline: async function* (requests, { signal }) {
        signal.addEventListener('abort', () => {
          cancelled += 1;
        });
        for await (const { operations } of requests) {
          if (operations.some(({ op }) => op?.$case === 'put')) expire();
          yield { results: operations.filter(({ op }) => op?.$case === 'get').map(resultOf) };
        }
        await new Promise(() => undefined);
      },
    });
    const client = clientOf([endless]);
    const silenced = client.pipeline();
    const late = failureOf(silenced.put('b', 'k', 'v', { timeoutMs }));
    await silenced.close();
    expect(await late).toMatchObject({ code: 'DEADLINE_EXCEEDED' });
    const responded = client.pipeline();
    await responded.get('b', 'k');
    await responded.close();
    await expect.poll(() => cancelled).toBe(2);
  });

  test('closes with its client after all operations complete', async () => {
    let isEnded = false;
    const responses = await node({
      pipeline: async function* (requests) {
        yield* responseAll(requests);
        isEnded = true;
      },
    });
    const client = clientOf([responses]);
    const pipeline = client.pipeline();
    await pipeline.get('b', 'connects');
    const inFlight = pipeline.get('b', 'k');
    client.close();
    const error = await failureOf(pipeline.put('b', 'k', 'v'));
    expect(error).toMatchObject({ message: 'the client is closed', outcome: 'NOT_APPLIED', attempts: 0 });
    expect(await inFlight).toMatchObject({ state: 'found' });
    await expect.poll(() => isEnded).toBe(true);
  });

  test("a closed client can't rule out an earlier call with the caller's request ID", async () => {
    const client = clientOf([await node({})]);
    const pipeline = client.pipeline();
    client.close();
    const options = { requestId: new Uint8Array(16) };
    const errors = await Promise.all([
      failureOf(pipeline.put('b', 'k', 'v', options)),
      failureOf(client.put('b', 'k', 'v', options)),
      failureOf(client.session().delete('b', 'k', options)),
      failureOf(client.transaction('b').put('k', 'v').commit(options)),
      failureOf(client.batchWrite([{ kind: 'delete', bucket: 'b', key: 'k' }], options).then()),
    ]);
    for (const error of errors)
      expect(error).toMatchObject({ code: 'FAILED_PRECONDITION', outcome: 'UNKNOWN', attempts: 0 });
  });

  test('closes after all operations complete, and rejects new ones', async () => {
    const responses = await node({ pipeline: (requests) => responseAll(requests) });
    const pipeline = clientOf([responses]).pipeline();
    let responded = 0;
    const results = Array.from({ length: 10 }, () => pipeline.get('b', 'k').then(() => (responded += 1)));
    await pipeline.close();
    expect(responded).toBe(10);
    await Promise.all(results);
    expect(await failureOf(pipeline.put('b', 'k', 'v'))).toMatchObject({
      outcome: 'NOT_APPLIED',
      attempts: 0,
    });
  });
});
