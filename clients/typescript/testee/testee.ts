/** Executes the conformance runner's requests with the client. */

import { randomBytes } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { InvalidArgument } from '../src/error.ts';
import {
  type BatchResult,
  Client,
  type GetResult,
  type KindredError,
  type Pipeline,
  type Session,
  type TlsOptions,
  type TouchResult,
  type WriteResult,
} from '../src/index.ts';
import { Adding } from './adding.ts';
import { history, revert, revertPrefix } from './history.ts';
import { count, getTogether, groups, Iterations, rangeOf } from './iterations.ts';
import {
  bytes,
  causality,
  contextJson,
  dotJson,
  errorJson,
  expiry,
  getResultJson,
  type Json,
  mutation,
  readOptions,
  touchOptions,
  touchResultJson,
  UnknownRequest,
  value,
  valueJson,
  writeOptions,
  writeResultJson,
} from './json.ts';
import { compareAndDelete, compareAndSet, Locks } from './linearizable.ts';
import { merge } from './merge.ts';
import { Mirrors } from './mirrors.ts';
import { ensureBucket, holdWatches, typed } from './typed.ts';
import { changeOf, paused, resolverOf } from './updates.ts';

/** The TLS settings of a secured test cluster. */
const tls = tlsOf(process.env['KINDRED_CA'], process.env['KINDRED_CERT'], process.env['KINDRED_KEY']);

function tlsOf(
  ca: string | undefined,
  cert: string | undefined,
  key: string | undefined,
): TlsOptions | undefined {
  if (ca === undefined || cert === undefined || key === undefined) return undefined;
  return { ca: readFileSync(ca), cert: readFileSync(cert), key: readFileSync(key) };
}

type Handler = (request: Json, signal: AbortSignal) => Promise<Json> | Json;

/** A client, a session or a pipeline. */
type Store = Pick<Client, 'get' | 'put' | 'delete' | 'touch'>;

/** The clients, sessions and pipelines of a conformance run, by the runner's names. */
export class Testee {
  readonly #clients = new Map<string, Client>();
  readonly #sessions = new Map<string, Session>();
  readonly #pipelines = new Map<string, Pipeline>();
  readonly #locks = new Locks();
  readonly #iterations = new Iterations();
  readonly #mirrors = new Mirrors();
  readonly #adding = new Adding();
  readonly #handlers: Readonly<Record<string, Handler>> = {
    hello: () => ({ language: 'typescript', version: '0.9.0', features: [] }),
    connect: (request) => this.#connect(request),
    close: (request) => this.#closeClient(request),
    get: async (request, signal) => getResultJson(await get(this.#store(request), request, signal)),
    put: async (request, signal) => writeResultJson(await put(this.#store(request), request, signal)),
    delete: async (request, signal) => writeResultJson(await remove(this.#store(request), request, signal)),
    touch: async (request, signal) => touchResultJson(await touch(this.#store(request), request, signal)),
    batchGet: (request, signal) => this.#batchGet(request, signal),
    batchWrite: (request, signal) => this.#batchWrite(request, signal),
    writeOutcome: (request, signal) => this.#writeOutcome(request, signal),
    update: (request, signal) => this.#update(request, signal),
    merge: (request, signal) => this.#merge(request, signal),
    beginAdding: (request) => this.#adding.begin(this.#client(request), request),
    endAdding: (request) => this.#adding.end(request),
    compareAndSet: (request, signal) => compareAndSet(this.#client(request), request, signal),
    compareAndDelete: (request, signal) => compareAndDelete(this.#client(request), request, signal),
    lock: (request, signal) => this.#locks.take(this.#client(request), request, signal),
    unlock: (request) => this.#locks.release(request),
    attach: (request) => this.#locks.attach(request),
    transact: (request, signal) => this.#locks.transact(this.#client(request), request, signal),
    getTogether: (request) => getTogether(this.#client(request), request),
    held: (request) => this.#locks.held(request),
    lost: (request) => this.#locks.lost(request),
    session: (request) => this.#session(request),
    pipeline: (request) => this.#pipeline(request),
    pipelined: (request, signal) => this.#pipelined(request, signal),
    closePipeline: (request) => this.#closePipeline(request),
    placement: (request) => this.#placement(request),
    discovery: async (request) => ({ problem: this.#client(request).discoveryProblem ?? '' }),
    scan: (request) => this.#iterations.scan(this.#client(request), request),
    watch: (request) => this.#iterations.watch(this.#client(request), request),
    take: (request) => this.#iterations.take(request),
    holdWatches: (request) => holdWatches(this.#client(request), request),
    typed: (request, signal) => typed(this.#client(request), request, signal),
    ensureBucket: (request, signal) => ensureBucket(this.#client(request), request, signal),
    leave: (request) =>
      'mirror' in request ? this.#mirrors.close(request) : this.#iterations.leave(request),
    connected: (request) => this.#iterations.connected(request),
    mirror: (request, signal) => this.#mirrors.open(this.#client(request), request, signal),
    mirrored: (request) => this.#mirrors.read(request),
    groups: (request, signal) => groups(this.#client(request), request, signal),
    history: (request, signal) => history(this.#client(request), request, signal),
    revert: (request, signal) => revert(this.#client(request), request, signal),
    revertPrefix: (request, signal) => revertPrefix(this.#client(request), request, signal),
    burst: (request) => burst(this.#client(request), request),
    count: (request, signal) => count(this.#client(request), request, signal),
    deletePrefix: (request, signal) => {
      const { bucket, prefix = '', all, ungrouped } = request;
      return this.#client(request).deletePrefix(bucket, bytes(prefix), { all, ungrouped, signal });
    },
    deleteRange: (request, signal) =>
      this.#client(request).deleteRange(request['bucket'], { ...rangeOf(request), signal }),
  };

  /** Returns the `ok` field of the response. A thrown error becomes its `error` field. */
  async handle(request: Json, signal: AbortSignal): Promise<Json> {
    const { op } = request;
    const handler = Object.hasOwn(this.#handlers, op) ? this.#handlers[op] : undefined;
    if (handler === undefined) throw new UnknownRequest(`no operation "${op}"`);
    return handler(request, signal);
  }

  close(): void {
    for (const client of this.#clients.values()) client.close();
  }

  #store(request: Json): Client | Session {
    return request['session'] === undefined
      ? this.#client(request)
      : named(this.#sessions, 'session', request);
  }

  #client(request: Json): Client {
    return named(this.#clients, 'client', request);
  }

  #connect(request: Json): Json {
    const { client, url, endpoints, timeoutMs, attempts, directRouting } = request;
    this.#clients.get(client)?.close();
    const defaults = { read: readOptions(request['read']), write: writeOptions(request['write']) };
    try {
      this.#clients.set(
        client,
        new Client(url ?? endpoints, { timeoutMs, attempts, directRouting, tls, ...defaults }),
      );
    } catch (error) {
      throw error instanceof TypeError ? new InvalidArgument('url', error.message).toError(false) : error;
    }
    return {};
  }

  #closeClient(request: Json): Json {
    this.#client(request).close();
    this.#clients.delete(request['client']);
    return {};
  }

  async #batchGet(request: Json, signal: AbortSignal): Promise<Json> {
    const keys = request['keys'].map(({ bucket, key }: Json) => ({ bucket, key: bytes(key) }));
    const client = this.#client(request);
    return collect(client.batchGet(keys, { ...readOptions(request['read']), signal }), getResultJson);
  }

  async #batchWrite(request: Json, signal: AbortSignal): Promise<Json> {
    const mutations = request['mutations'].map(mutation);
    const client = this.#client(request);
    return collect(
      client.batchWrite(mutations, { ...writeOptions(request['write']), signal }),
      writeResultJson,
    );
  }

  async #writeOutcome(request: Json, signal: AbortSignal): Promise<Json> {
    const { bucket, key, requestId, read } = request;
    const client = this.#client(request);
    const outcome = await client.writeOutcome(bucket, bytes(key), bytes(requestId), {
      ...readOptions(read),
      signal,
    });
    const context = contextJson(outcome.context);
    return outcome.state === 'applied'
      ? { outcome: 'APPLIED', dot: dotJson(outcome.dot), context }
      : { outcome: 'NOT_SEEN', context };
  }

  async #update(request: Json, signal: AbortSignal): Promise<Json> {
    const { bucket, key, fn, resolver, read, write, keepExpiry, pauseMs } = request;
    const updated = await this.#store(request).update(bucket, bytes(key), paused(changeOf(fn), pauseMs), {
      keepExpiry,
      ...(read !== undefined && { read: readOptions(read) }),
      write: writeOptions(write),
      resolver: resolverOf(resolver),
      signal,
    });
    return {
      ...(updated.value !== undefined && { value: valueJson(updated.value) }),
      context: contextJson(updated.context),
      versionsHeld: updated.versionsHeld,
    };
  }

  #merge(request: Json, signal: AbortSignal): Promise<Json> {
    return merge(this.#client(request), request, signal);
  }

  #session(request: Json): Json {
    this.#sessions.set(request['session'], this.#client(request).session());
    return {};
  }

  #pipeline(request: Json): Json {
    const { pipeline, inFlight } = request;
    this.#pipelines.set(pipeline, this.#client(request).pipeline({ inFlight }));
    return {};
  }

  async #pipelined(request: Json, signal: AbortSignal): Promise<Json> {
    const pipeline = named(this.#pipelines, 'pipeline', request);
    const results: Promise<Json>[] = [];
    for (const operation of request['operations'] as readonly Json[]) {
      await pipeline.ready;
      results.push(settled(pipelinedOperation(pipeline, operation, signal)));
    }
    return { results: await Promise.all(results) };
  }

  async #closePipeline(request: Json): Promise<Json> {
    const pipeline = named(this.#pipelines, 'pipeline', request);
    this.#pipelines.delete(request['pipeline']);
    await pipeline.close();
    return {};
  }

  async #placement(request: Json): Promise<Json> {
    const client = this.#client(request);
    const places = await Promise.all(
      request['keys'].map(({ bucket, key }: Json) => client.locate(bucket, bytes(key))),
    );
    return { homes: places.map(({ homes }) => homes), tokens: places.map(({ token }) => token) };
  }
}

function named<Thing>(things: ReadonlyMap<string, Thing>, kind: string, request: Json): Thing {
  const thing = things.get(request[kind]);
  if (thing === undefined) throw new UnknownRequest(`no ${kind} "${request[kind]}"`);
  return thing;
}

function get(store: Store, request: Json, signal: AbortSignal): Promise<GetResult> {
  const { bucket, key, read } = request;
  return store.get(bucket, bytes(key), { ...readOptions(read), signal });
}

function put(store: Store, request: Json, signal: AbortSignal): Promise<WriteResult> {
  const { bucket, key, write } = request;
  const name = bytes(key);
  const content = value(request['value']);
  const result = store.put(bucket, name, content, {
    ...causality(request),
    ...expiry(request),
    ...writeOptions(write),
    returnPrevious: request['returnPrevious'],
    signal,
  });
  // A program may reuse its buffers as soon as the call returns.
  name.fill(0);
  content.data.fill(0);
  return result;
}

function remove(store: Store, request: Json, signal: AbortSignal): Promise<WriteResult> {
  const { bucket, key, write, returnPrevious, purge } = request;
  return store.delete(bucket, bytes(key), {
    ...causality(request),
    ...writeOptions(write),
    returnPrevious,
    purge,
    signal,
  });
}

async function burst(client: Client, { bucket, prefix, count: puts, valueBytes }: Json): Promise<Json> {
  const data = randomBytes(valueBytes);
  const outcomes = { succeeded: 0, notApplied: 0, unknown: 0 };
  await Promise.all(
    Array.from({ length: puts }, (_, number) =>
      client.put(bucket, Buffer.concat([bytes(prefix), Buffer.from(String(number))]), data).then(
        () => outcomes.succeeded++,
        ({ outcome }: KindredError) => outcomes[outcome === 'NOT_APPLIED' ? 'notApplied' : 'unknown']++,
      ),
    ),
  );
  return outcomes;
}

function touch(store: Store, request: Json, signal: AbortSignal): Promise<TouchResult> {
  const { bucket, key, write } = request;
  return store.touch(bucket, bytes(key), { ...touchOptions(request), ...writeOptions(write), signal });
}

async function pipelinedOperation(store: Store, operation: Json, signal: AbortSignal): Promise<Json> {
  const { get: got, put: stored, delete: deleted, touch: touched } = operation;
  if (got !== undefined) return getResultJson(await get(store, got, signal));
  if (stored !== undefined) return writeResultJson(await put(store, stored, signal));
  if (deleted !== undefined) return writeResultJson(await remove(store, deleted, signal));
  if (touched !== undefined) return touchResultJson(await touch(store, touched, signal));
  throw new UnknownRequest(`no operation in ${JSON.stringify(operation)}`);
}

async function settled(result: Promise<Json>): Promise<Json> {
  try {
    return { ok: await result };
  } catch (error) {
    return { error: errorJson(error) };
  }
}

async function collect<Result>(
  results: AsyncIterable<BatchResult<Result>>,
  json: (result: Result) => Json,
): Promise<Json> {
  const items: Json[] = [];
  for await (const result of results) {
    const { index } = result;
    items.push(
      result.kind === 'ok' ? { index, ok: json(result.answer) } : { index, error: errorJson(result.error) },
    );
  }
  return { results: items.sort((a, b) => a['index'] - b['index']) };
}
