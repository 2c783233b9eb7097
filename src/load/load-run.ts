/** Generates load by keeping a fixed number of operations in flight for a fixed time, and measures client-side performance. */

import { randomBytes } from 'node:crypto';
import { EventEmitter, once } from 'node:events';
import { createHistogram } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  type GetRequest,
  KeyValueServiceDefinition,
  type Operation,
  type OperationResult,
  type PipelineRequest,
  PutRequest,
} from '../gen/kindred/v1/kv.ts';
import { Key, type ReadOptions, Value, type WriteOptions } from '../gen/kindred/v1/types.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { asFailure, CallFailure, itemFailure } from '../toolkit/client/failure.ts';

export interface LoadPlan {
  readonly operation: 'put' | 'get';
  readonly durationMs: number;
  /** The total number of operations in flight across all endpoints. */
  readonly concurrency: number;
  readonly keys: number;
  readonly valueBytes: number;
  readonly bucket: string;
  readonly readOptions: ReadOptions;
  readonly writeOptions: WriteOptions;
  /** True to use one Pipeline stream per endpoint instead of one call per operation. */
  readonly pipeline: boolean;
}

export interface LoadResult {
  readonly operation: 'put' | 'get';
  readonly operations: number;
  readonly seconds: number;
  readonly perSecond: number;
  readonly latencyMs: {
    readonly p50: number;
    readonly p99: number;
    readonly p999: number;
    readonly max: number;
  };
  /** The number of failures for each status code and reason, such as `UNAVAILABLE NOT_ENOUGH_REPLICAS`. */
  readonly failures: Readonly<Record<string, number>>;
}

/** A latency histogram. Its API uses milliseconds, but it stores microseconds with three significant digits. */
export class LatencyHistogram {
  readonly #micros = createHistogram();
  maxMs = 0;

  add(ms: number): void {
    this.#micros.record(Math.max(1, Math.round(ms * 1000)));
    this.maxMs = Math.max(this.maxMs, ms);
  }

  get count(): number {
    return this.#micros.count;
  }

  /** Returns 0 if the histogram is empty. */
  quantileMs(fraction: number): number {
    return Math.min(this.#micros.percentile(fraction * 100) / 1000, this.maxMs);
  }
}

/** How long to wait for the connections before the first operation, and for responses after the last one. */
const WAIT_MS = 15_000;

/** Throws CallFailure only if no operation succeeded. */
export async function runLoad(client: ClusterClient, plan: LoadPlan): Promise<LoadResult> {
  const latencies = new LatencyHistogram();
  const failures = new Map<string, number>();
  let firstFailure: CallFailure | undefined;
  const onFailure = (failure: CallFailure): void => {
    firstFailure ??= failure;
    const name = [failure.code, failure.reason].filter(Boolean).join(' ');
    failures.set(name, (failures.get(name) ?? 0) + 1);
  };
  // Connect before the measurement starts. If a connection fails, the operations on that endpoint report the failure.
  const stop = AbortSignal.timeout(WAIT_MS);
  await Promise.allSettled(client.endpoints.map((endpoint) => client.connect(endpoint, stop)));
  const started = performance.now();
  const run: LoadRun = { client, plan, latencies, onFailure, endsAt: started + plan.durationMs };
  const perEndpoint = Math.max(1, Math.floor(plan.concurrency / client.endpoints.length));
  await Promise.all(
    client.endpoints.map((endpoint) =>
      plan.pipeline
        ? pipelineLoad(run, endpoint, perEndpoint)
        : Promise.all(Array.from({ length: perEndpoint }, () => unaryLoad(run))),
    ),
  );
  if (latencies.count === 0 && firstFailure !== undefined) throw firstFailure;
  const seconds = (performance.now() - started) / 1000;
  return {
    operation: plan.operation,
    operations: latencies.count,
    seconds,
    perSecond: latencies.count / seconds,
    latencyMs: {
      p50: latencies.quantileMs(0.5),
      p99: latencies.quantileMs(0.99),
      p999: latencies.quantileMs(0.999),
      max: latencies.maxMs,
    },
    failures: Object.fromEntries(failures),
  };
}

interface LoadRun {
  readonly client: ClusterClient;
  readonly plan: LoadPlan;
  readonly latencies: LatencyHistogram;
  readonly onFailure: (failure: CallFailure) => void;
  readonly endsAt: number;
}

/** The pause after a failure, which avoids flooding a cluster that rejects requests. */
const REST_MS = 10;

/** Sends calls sequentially, each to a random endpoint. */
async function unaryLoad({ client, plan, latencies, onFailure, endsAt }: LoadRun): Promise<void> {
  while (performance.now() < endsAt) {
    const start = performance.now();
    const endpoint = client.endpoints[Math.floor(Math.random() * client.endpoints.length)] as string;
    try {
      if (plan.operation === 'put') {
        await client.at(endpoint, true, (node) => node.call(KeyValueServiceDefinition, 'put', putOf(plan)));
      } else
        await client.at(endpoint, false, (node) => node.call(KeyValueServiceDefinition, 'get', getOf(plan)));
      latencies.add(performance.now() - start);
    } catch (error) {
      onFailure(asFailure(error));
      await sleep(REST_MS);
    }
  }
}

/** Keeps `inFlight` operations in flight on one stream, by sending a new operation for each one that completes. */
async function pipelineLoad(run: LoadRun, endpoint: string, inFlight: number): Promise<void> {
  const { client, plan, latencies, onFailure, endsAt } = run;
  const startedAt = new Map<number, number>();
  const stop = AbortSignal.timeout(plan.durationMs + WAIT_MS);
  const events = new EventEmitter();
  let nextId = 1;

  async function* requests(): AsyncGenerator<PipelineRequest> {
    while (performance.now() < endsAt) {
      const operations: Operation[] = [];
      while (startedAt.size < inFlight) {
        const id = nextId++;
        startedAt.set(id, performance.now());
        operations.push({ id, op: operationOf(plan), timeout: undefined });
      }
      if (operations.length > 0) yield { operations };
      else await once(events, 'response');
    }
  }

  const settle = (result: OperationResult): void => {
    const start = startedAt.get(result.id);
    startedAt.delete(result.id);
    if (result.status !== undefined && result.status.code !== 0)
      onFailure(itemFailure(result.status, endpoint));
    else if (start !== undefined) latencies.add(performance.now() - start);
  };
  const responses = client.stream(endpoint, KeyValueServiceDefinition, 'pipeline', requests(), { stop });
  try {
    for await (const response of responses) {
      for (const result of response.results) settle(result);
      events.emit('response');
    }
    stop.throwIfAborted();
  } catch (error) {
    const lost = startedAt.size;
    const fields = { code: 'ABORTED', reason: 'STREAM', outcome: 'unknown', endpoint } as const;
    const failure = new CallFailure({ ...fields, message: (error as Error).message }, { cause: error });
    for (let index = 0; index < Math.max(lost, 1); index++) onFailure(failure);
  }
}

function operationOf(plan: LoadPlan): Operation['op'] {
  return plan.operation === 'put'
    ? { $case: 'put', value: putOf(plan) }
    : { $case: 'get', value: getOf(plan) };
}

function putOf(plan: LoadPlan): PutRequest {
  return PutRequest.create({
    key: keyOf(plan),
    value: Value.create({ data: randomBytes(plan.valueBytes) }),
    options: plan.writeOptions,
  });
}

function getOf(plan: LoadPlan): GetRequest {
  return { key: keyOf(plan), options: plan.readOptions };
}

function keyOf(plan: LoadPlan): Key {
  const key = new TextEncoder().encode(`bench-${Math.floor(Math.random() * plan.keys)}`);
  return Key.create({ bucket: plan.bucket, key });
}
