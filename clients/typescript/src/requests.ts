import { randomFillSync } from 'node:crypto';
import { captured, wireValue } from './arguments.ts';
import type { Progress } from './attempts.ts';
import type { Mutation } from './batch.ts';
import { optionsProblem, shapes } from './check-options.ts';
import { type CompareOptions, type Condition, exact, wireCondition } from './condition.ts';
import { InvalidArgument } from './error.ts';
import type {
  Change,
  DeleteRequest,
  GetRequest,
  GetWriteOutcomeRequest,
  PutRequest,
  TouchRequest,
  UpdateRequest,
  Mutation as WireMutation,
} from './gen/kindred/v1/kv.ts';
import type {
  ReadOptions as WireReadOptions,
  WriteOptions as WireWriteOptions,
} from './gen/kindred/v1/types.ts';
import type { LinearizableBuckets } from './linearizable-buckets.ts';
import {
  type DeleteOptions,
  type Expiry,
  inheritsExpiry,
  type Key,
  type PutOptions,
  type ReadOptions,
  type TouchOptions,
  type WriteOptions,
  wireCausality,
  wireContext,
  wireDuration,
  wireExpiry,
  wireKey,
  wireReadOptions,
  wireTouchExpiry,
  wireWriteOptions,
} from './options.ts';
import type { ValueLike } from './value.ts';

/**
 * Builds requests from the caller's arguments and the client's defaults. Every method throws InvalidArgument for invalid arguments.
 */
export class Requests {
  /** The buckets to which the default levels don't apply. */
  readonly linearizable: LinearizableBuckets;
  readonly #read: ReadOptions;
  readonly #write: WriteOptions;

  constructor(read: ReadOptions, write: WriteOptions, linearizable: LinearizableBuckets) {
    this.linearizable = linearizable;
    this.#read = read;
    this.#write = write;
  }

  get(bucket: string, key: Key, options: ReadOptions): GetRequest {
    return { key: wireKey(bucket, key), options: this.wireReadOptions(bucket, options) };
  }

  put(bucket: string, key: Key, value: ValueLike, options: PutOptions, requestId: Uint8Array): PutRequest {
    if (value === undefined) {
      throw new InvalidArgument(
        'value',
        "is missing; the client's methods take the bucket first, as in client.put('default', 'ann', 'hello')",
      );
    }
    return {
      key: wireKey(bucket, key),
      value: wireValue(value),
      causality: wireCausality(options),
      expiry: wireExpiry(options),
      inheritsExpiry: inheritsExpiry in options || undefined,
      prefersDefaultTtl:
        (inheritsExpiry in options && options[inheritsExpiry] === 'without-default-ttl') || undefined,
      returnPrevious: options.returnPrevious,
      options: this.wireWriteOptions(bucket, options, requestId),
    };
  }

  delete(bucket: string, key: Key, options: DeleteOptions, requestId: Uint8Array): DeleteRequest {
    return {
      key: wireKey(bucket, key),
      causality: wireCausality(options),
      returnPrevious: options.returnPrevious,
      purge: options.purge,
      options: this.wireWriteOptions(bucket, options, requestId),
    };
  }

  compareAndSet(
    bucket: string,
    key: Key,
    condition: Condition,
    value: ValueLike,
    options: CompareOptions & Expiry,
    requestId: Uint8Array,
  ): PutRequest {
    const { returnCurrent } = options;
    const put = this.put(bucket, key, value, { ...options, ...exact }, requestId);
    return { ...put, condition: wireCondition(condition), returnCurrent };
  }

  compareAndDelete(
    bucket: string,
    key: Key,
    condition: Condition,
    options: CompareOptions,
    requestId: Uint8Array,
  ): DeleteRequest {
    const { returnCurrent } = options;
    const deletion = this.delete(bucket, key, { ...options, ...exact }, requestId);
    return { ...deletion, condition: wireCondition(condition), returnCurrent };
  }

  touch(bucket: string, key: Key, options: TouchOptions, requestId: Uint8Array): TouchRequest {
    return {
      key: wireKey(bucket, key),
      expiry: wireTouchExpiry(options),
      context: wireContext(options.context),
      returnValue: options.returnValue,
      options: this.wireWriteOptions(bucket, options, requestId),
    };
  }

  update(
    bucket: string,
    key: Key,
    changes: readonly Change[],
    options: WriteOptions & { readonly ttlMs?: number | undefined },
    requestId: Uint8Array,
  ): UpdateRequest {
    return {
      key: wireKey(bucket, key),
      changes: [...changes],
      context: wireContext(undefined),
      ttl: options.ttlMs === undefined ? undefined : wireDuration('ttl', options.ttlMs),
      options: this.wireWriteOptions(bucket, options, requestId),
    };
  }

  writeOutcome(
    bucket: string,
    key: Key,
    requestId: Uint8Array,
    options: ReadOptions,
  ): GetWriteOutcomeRequest {
    return {
      key: wireKey(bucket, key),
      requestId: captured(requestId),
      options: this.wireReadOptions(bucket, options),
    };
  }

  /** Builds one write of a batch. The item's options override the batch's, which override the client's. */
  mutation(mutation: Mutation, batch: WriteOptions, requestId: Uint8Array): NonNullable<WireMutation['op']> {
    const { kind, bucket, key } = mutation;
    if (kind !== 'put' && kind !== 'delete') throw new InvalidArgument('kind', "must be 'put' or 'delete'");
    const problem = optionsProblem(mutation, kind === 'put' ? shapes.putItem : shapes.deleteItem);
    if (problem !== undefined) throw problem;
    const options = { ...mutation, ...withDefaults(batch, mutation) };
    return mutation.kind === 'put'
      ? { $case: 'put', value: this.put(bucket, key, mutation.value, options, requestId) }
      : { $case: 'delete', value: this.delete(bucket, key, options, requestId) };
  }

  wireReadOptions(bucket: string, options: ReadOptions): WireReadOptions {
    return wireReadOptions(withDefaults(this.#readDefaults(bucket), options));
  }

  /**
   * Builds the read options of a scan. Of the client's read defaults, only the consistency level applies, because the others are
   * meant for single keys.
   */
  scanOptions(bucket: string, options: ReadOptions): WireReadOptions {
    const { consistency, replicas } = withDefaults(this.#readDefaults(bucket), options);
    return wireReadOptions({ ...options, consistency, replicas, minContext: undefined, fallback: undefined });
  }

  #readDefaults(bucket: string): ReadOptions {
    const { onConflict, omitData } = this.#read;
    return this.linearizable.has(bucket) ? { onConflict, omitData } : this.#read;
  }

  wireWriteOptions(bucket: string, options: WriteOptions, requestId: Uint8Array): WireWriteOptions {
    return wireWriteOptions(
      withDefaults(this.linearizable.has(bucket) ? {} : this.#write, options),
      requestId,
    );
  }
}

/**
 * Flags the request as a retry if an earlier attempt may have been applied. The flag stops a server that has forgotten the earlier
 * attempt from treating the request as new.
 */
export function asSent<Request extends { readonly options?: WireWriteOptions | undefined }>(
  request: Request,
  { isUncertain }: Pick<Progress, 'isUncertain'>,
): Request {
  const { options } = request;
  return isUncertain && options !== undefined
    ? { ...request, options: { ...options, retry: true } }
    : request;
}

/** Reports whether a write is flagged as a retry. Before {@link asSent}, this means that the caller supplied its request ID. */
export function isMarkedRetry({ options }: Parameters<typeof asSent>[0]): boolean {
  return options?.retry === true;
}

/**
 * Returns the request to send after a linearizable bucket has rejected the client's defaults. It takes only the options of the rebuilt
 * request, because the caller may have reused its buffers by now.
 */
export function withOptionsOf<Request extends { readonly options?: unknown }>(
  request: Request,
  { options }: Request,
): Request {
  return { ...request, options };
}

/** Applies {@link asSent} to an item of a batch or pipeline. */
export function itemAsSent<Item extends { readonly value: Parameters<typeof asSent>[0] }>(
  item: Item,
  progress: Pick<Progress, 'isUncertain'>,
): Item {
  return { ...item, value: asSent(item.value, progress) };
}

/**
 * Derives an item's request ID as the server does, by XORing the item's position into the last four bytes of the batch's ID. This
 * ensures that retrying a batch with the same ID applies each item only once, even if the batch is sent in parts.
 */
export function itemRequestId(batchId: Uint8Array, place: number): Uint8Array {
  const id = new Uint8Array(batchId);
  // Let the server reject an ID of the wrong length.
  if (id.length !== REQUEST_ID_BYTES) return id;
  const last = new DataView(id.buffer, REQUEST_ID_BYTES - 4);
  last.setUint32(0, last.getUint32(0) ^ place);
  return id;
}

const REQUEST_ID_BYTES = 16;

/** Random bytes for request IDs. Filling the whole pool costs about as much as generating one ID. */
const randomPool = new Uint8Array(256 * REQUEST_ID_BYTES);
let randomUsed = randomPool.length;

/** Returns a copy of the caller's request ID, or a new ID. */
export function requestIdOf(options: Pick<WriteOptions, 'requestId'> | undefined): Uint8Array {
  return captured(options?.requestId) ?? newRequestId();
}

export function newRequestId(): Uint8Array {
  if (randomUsed === randomPool.length) {
    randomFillSync(randomPool);
    randomUsed = 0;
  }
  randomUsed += REQUEST_ID_BYTES;
  return randomPool.slice(randomUsed - REQUEST_ID_BYTES, randomUsed);
}

/** Fills in omitted or undefined options. If the caller sets `consistency` or `replicas`, the defaults for both are ignored. */
function withDefaults<Options extends ReadOptions | WriteOptions>(
  defaults: Options,
  options: Options,
): Options {
  if (Object.keys(options).length === 0) return defaults;
  const given = Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
  const strength =
    options.consistency !== undefined || options.replicas !== undefined
      ? { consistency: options.consistency, replicas: options.replicas }
      : {};
  return { ...defaults, ...given, ...strength };
}
