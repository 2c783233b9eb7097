/** Batches of independent items. Items run with bounded concurrency, and each result is sent as soon as it is ready. */

import type { LimitConfig } from '../config/config.ts';
import { grouped, invalid, tooLarge } from '../core/failure.ts';
import type {
  BatchGetRequest,
  BatchGetResponse,
  BatchWriteRequest,
  BatchWriteResponse,
  Mutation,
} from '../gen/kindred/v1/kv.ts';
import type { WriteOptions } from '../gen/kindred/v1/types.ts';
import type { StreamingCall } from '../grpc-server/service.ts';
import { type ForwardedOperations, oneOf } from './forwarded-operation.ts';
import { fromClient, type OperationTable } from './operation.ts';
import { requestIdBytes, requestIdOf } from './request-options.ts';

export type MutationName = NonNullable<Mutation['op']>['$case'];

export async function batchGet(
  { keys, options }: BatchGetRequest,
  call: StreamingCall<BatchGetResponse>,
  operations: ForwardedOperations,
  limits: Pick<LimitConfig, 'batchItemsMax'>,
): Promise<void> {
  checkItems(keys.length, limits.batchItemsMax, 'keys');
  if (options !== undefined && options.minContext.length > 0) {
    throw invalid(
      'options.min_context',
      'cannot be used in a batch because a context belongs to a single key; use Get instead',
    );
  }
  await runBatch(call, keys.length, anyResponses, async (index) => {
    const op = { $case: 'get', value: { key: keys[index], options } } as const;
    const how = fromClient(call, `keys[${index}]`);
    const { status, result } = await operations.execute({ id: index, op, timeout: undefined }, how);
    return { index, status, result: result?.value as BatchGetResponse['result'] };
  });
}

/** Serves BatchWrite. `mutations` lists the operations that a batch may contain. */
export async function batchWrite(
  request: BatchWriteRequest,
  call: StreamingCall<BatchWriteResponse>,
  operations: ForwardedOperations,
  mutations: OperationTable<MutationName>,
  limits: Pick<LimitConfig, 'batchItemsMax' | 'batchBytesMax'>,
): Promise<void> {
  const { length } = request.mutations;
  checkItems(length, limits.batchItemsMax, 'mutations');
  if (call.requestBytes > limits.batchBytesMax) {
    throw tooLarge('mutations', call.requestBytes, limits.batchBytesMax);
  }
  requestIdOf(request.options?.requestId, 'options.request_id');
  const concurrency = request.mutations.some(returnsValue) ? anyResponses : smallResponses;
  await runBatch(call, length, concurrency, async (index) => {
    const op = mutationOf(request, index);
    if (op === undefined) {
      const { failure } = invalid(`mutations[${index}].op`, `is required; set one of ${oneOf(mutations)}`);
      const { isRetry } = call;
      const attempt = { kind: 'write', hasRequestId: false, isRetry } as const;
      return { index, status: operations.reject('BatchWrite', attempt, failure), result: undefined };
    }
    const how = fromClient(call, `mutations[${index}].${op.$case}.`);
    const { status, result } = await operations.execute({ id: index, op, timeout: undefined }, how);
    return { index, status, result: result as BatchWriteResponse['result'] };
  });
}

function checkItems(count: number, max: number, field: string): void {
  if (count === 0) throw invalid(field, `must not be empty; provide 1 to ${grouped(max)} items`);
  if (count > max) throw tooLarge(field, count, max, 'items');
}

function returnsValue({ op }: Mutation): boolean {
  return op?.$case === 'update' || op?.value.returnCurrent === true || op?.value.returnPrevious === true;
}

/** How many items run at once. The number grows by one per response. */
interface Concurrency {
  readonly first: number;
  readonly max: number;
}

/** A batch starts slowly if the sizes of its responses are unknown. */
const anyResponses: Concurrency = { first: 16, max: 64 };
/** Writes that start together share their frames and fsyncs. */
const smallResponses: Concurrency = { first: 32, max: 256 };

/** Runs `item` for each index below `count`. Pauses while the client reads slowly, and stops if it disconnects. */
function runBatch<Response>(
  call: StreamingCall<Response>,
  count: number,
  { first, max }: Concurrency,
  item: (index: number) => Promise<Response>,
): Promise<void> {
  return new Promise((resolve, reject) => {
    let next = 0;
    let running = 0;
    let concurrency = first;
    let blocked = false;
    const advance = (): void => {
      while (next < count && !call.cancelled && !blocked && running < concurrency) {
        // Always allow at least one item to run, even if the node is at capacity.
        if (running > 0 && !call.hasRoomFor(running)) break;
        running++;
        item(next++).then(finished).catch(reject);
      }
      if (running === 0 && !blocked && (next === count || call.cancelled)) resolve();
    };
    const finished = (response: Response): void => {
      running--;
      if (concurrency < max) concurrency++;
      const room = call.send(response);
      if (room !== undefined && !blocked) {
        blocked = true;
        room.then(() => {
          blocked = false;
          advance();
        }, reject);
      }
      advance();
    };
    advance();
  });
}

/**
 * Derives an item's request ID by XORing its index (32 bits, big-endian) into the last four bytes of the batch's ID. This must
 * never change, because clients derive the same ID to look up the outcome of an item.
 */
export function itemRequestId(batchId: Uint8Array, index: number): Uint8Array {
  const id = new Uint8Array(batchId);
  const at = requestIdBytes - 4;
  for (let i = 0; i < 4; i++) id[at + i] = (id[at + i] as number) ^ ((index >>> (24 - 8 * i)) & 0xff);
  return id;
}

/** Returns the mutation at `index`. A mutation without options of its own inherits the batch's options. */
function mutationOf(batch: BatchWriteRequest, index: number): Mutation['op'] {
  const op = (batch.mutations[index] as Mutation).op;
  if (op === undefined || batch.options === undefined) return op;
  const options = itemOptions(op.value.options, batch.options, index);
  return { $case: op.$case, value: { ...op.value, options } } as Mutation['op'];
}

function itemOptions(own: WriteOptions | undefined, batch: WriteOptions, index: number): WriteOptions {
  // If the batch is a retry, so is each of its items.
  const options = own === undefined ? batch : { ...own, retry: own.retry ?? batch.retry };
  if (batch.requestId.length === 0 || (own !== undefined && own.requestId.length > 0)) return options;
  return { ...options, requestId: itemRequestId(batch.requestId, index) };
}
