/** Builds the calls behind `batchGet` and `batchWrite`. */

import { captured } from './arguments.ts';
import { type BatchKey, type Mutation, runBatch } from './batch.ts';
import { type Batch, type BatchResult, type BatchStream, readBatch, writeBatch } from './batch-results.ts';
import { checkOptions, described, shapes } from './check-options.ts';
import { InvalidArgument } from './error.ts';
import { prepared, throwIfClosed } from './failure.ts';
import { type BatchGetOptions, type BatchWriteOptions, wireKey } from './options.ts';
import { itemAsSent, itemRequestId, requestIdOf } from './requests.ts';
import { type GetResult, getResultOf, type WriteResult, writeResultOf } from './results.ts';
import type { StreamCalls } from './resumed-stream.ts';

type OnResult<Result> = (result: BatchResult<Result>) => void;

export function batchGet(
  calls: StreamCalls,
  givenKeys: readonly BatchKey[],
  options: BatchGetOptions,
): BatchStream<GetResult> {
  const { endpoints, attempts, requests } = calls;
  const keys = captured(givenKeys);
  return readBatch(async (onResult, left) => {
    checkOptions(options, shapes.levels, false);
    checkItems('keys', keys, false);
    const wireKeys = prepared(false, () => keys.map(({ bucket, key }) => wireKey(bucket, key)));
    const signal = options.signal ? AbortSignal.any([options.signal, left]) : left;
    const bucketAt = (place: number): string => keys[place]?.bucket ?? '';
    const readGroup = (places: readonly number[], onItem: OnResult<GetResult>): Promise<void> => {
      const read = prepared(false, () => requests.wireReadOptions(bucketAt(places[0] ?? 0), options));
      throwIfClosed(endpoints, undefined);
      return runBatch(
        {
          isWrite: false,
          places,
          requestId: () => undefined,
          send: (items, { keyValue }, call) =>
            keyValue.batchGet(
              { options: read, keys: items.flatMap(({ place }) => wireKeys[place] ?? []) },
              call,
            ),
          read: ({ result }) => (result === undefined ? undefined : getResultOf(result)),
          onResult: onItem,
        },
        attempts,
        { ...options, signal },
      );
    };
    await runItems(calls, keys, onResult, async (places, onItem) => {
      // The keys of one call share their options, but the client's defaults don't apply to linearizable buckets.
      const exact = places.filter((place) => requests.linearizable.has(bucketAt(place)));
      const skipped = new Set(exact);
      const others = places.filter((place) => !skipped.has(place));
      if (exact.length > 0) await readGroup(exact, onItem);
      if (exact.length === 0 || others.length > 0) await readGroup(others, onItem);
    });
  });
}

export function batchWrite(
  calls: StreamCalls,
  mutations: readonly Mutation[],
  options: BatchWriteOptions,
): Batch<WriteResult> {
  const { endpoints, attempts, requests } = calls;
  const batchId = requestIdOf(options);
  // Copy the items, because the caller may reuse them while the batch is in flight.
  let items: readonly Mutation[] = [];
  return writeBatch(
    () => items.length,
    batchId,
    async (onResult) => {
      checkOptions(options, shapes.batchWrite, true);
      checkItems('mutations', mutations, true);
      items = captured(mutations);
      const requestIds = items.map(({ requestId }, place) => requestId ?? itemRequestId(batchId, place));
      const resent = items.map(({ requestId }) => (requestId ?? options.requestId) !== undefined);
      const isResent = (place: number): boolean => resent[place] === true;
      await runItems(calls, items, onResult, (places, onItem) => {
        const writes = prepared(true, () =>
          items.map((item, place) => requests.mutation(item, options, requestIds[place] as Uint8Array)),
        );
        throwIfClosed(endpoints, requestIds[0], places.some(isResent));
        return runBatch(
          {
            isWrite: true,
            places,
            requestId: (place) => requestIds[place],
            isResent,
            send: (open, { keyValue }, call) => {
              const sent = open.map((item) => ({
                op: itemAsSent(writes[item.place] as (typeof writes)[number], item),
              }));
              return keyValue.batchWrite({ mutations: sent }, call);
            },
            read: ({ result }) =>
              result === undefined || result.$case === 'update' ? undefined : writeResultOf(result.value),
            onResult: onItem,
          },
          attempts,
          options,
        );
      });
    },
  );
}

/** Runs all items, then reruns those that a linearizable bucket rejected because of the client's default levels. */
async function runItems<Result>(
  { requests: { linearizable } }: StreamCalls,
  items: readonly BatchKey[],
  onResult: OnResult<Result>,
  run: (places: readonly number[], onItem: OnResult<Result>) => Promise<void>,
): Promise<void> {
  const rejected: BatchResult<Result>[] = [];
  try {
    await run([...items.keys()], (result) => {
      if (result.kind === 'failed' && linearizable.mayExplain(result.error)) rejected.push(result);
      else onResult(result);
    });
  } catch (error) {
    for (const result of rejected) onResult(result);
    throw error;
  }
  const isRerun = await Promise.all(
    rejected.map(({ index }) => linearizable.lookUp(items[index]?.bucket ?? '')),
  );
  for (const result of rejected.filter((_, at) => !isRerun[at])) onResult(result);
  const places = rejected.filter((_, at) => isRerun[at]).map(({ index }) => index);
  if (places.length > 0) await run(places, onResult);
}

function checkItems(field: string, items: unknown, isWrite: boolean): void {
  if (Array.isArray(items) && items.every((item) => typeof item === 'object' && item !== null)) return;
  const got = Array.isArray(items) ? '' : `, but got ${described(items)}`;
  throw new InvalidArgument(field, `must be an array of objects with a bucket and a key${got}`).toError(
    isWrite,
  );
}
