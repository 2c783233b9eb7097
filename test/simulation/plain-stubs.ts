/**
 * Clients without a library. They send each request ID to several nodes, at once and again later, with no start deadline and no retry
 * mark. Each bucket type has one key for values and one for counters. `at-most-once` checks the responses.
 */

import {
  DeleteRequest,
  GetRequest,
  type GetResponse,
  PutRequest,
  TouchRequest,
  UpdateRequest,
} from '../../src/gen/kindred/v1/kv.ts';
import { type MergedValue, WriteOutcome } from '../../src/gen/kindred/v1/types.ts';
import { levelMessage } from '../../src/key-value/request-options.ts';
import {
  atMostOnce,
  type StubAttempt,
  type StubHistory,
  type StubRequest,
} from '../checkers/at-most-once.ts';
import { isExempt } from '../checkers/exemptions.ts';
import type { Violation } from '../checkers/history.ts';
import { hasLostMajority } from '../checkers/lost-data.ts';
import type { CallResult } from '../workload/client-transport.ts';
import { linearizableBucket } from '../workload/workload-buckets.ts';
import { callOptions, FeatureClient, keyIn } from './feature-client.ts';
import { epochMicros } from './kernel/simulated-clock.ts';
import { isLinearizable, type KeyName, type SeedPlan } from './plan/seed-plan.ts';
import type { WatchersDependencies } from './watchers.ts';
import type { ClientConnection } from './world/client-connection.ts';

const strength = { $case: 'consistency', value: levelMessage('quorum') } as const;
const yearSeconds = 365 * 86_400;
/** TTLs are this far apart, so that an expiration time identifies its request however wrong the clocks are. */
const ttlStepYears = 4;
const ttlSteps = 24;
const requestsMax = 40;
const roundsMax = 4;

const actionsOf: Readonly<Record<string, readonly StubRequest['action'][]>> = {
  'stub-values': ['put', 'put', 'put', 'delete', 'touch', 'touch'],
  'stub-counters': ['update', 'update', 'update', 'update', 'update', 'delete', 'touch'],
};

export function plainStubKeys({ plainStubs, clients }: SeedPlan): readonly KeyName[] {
  if (plainStubs !== true) return [];
  const buckets = ['default', 'lww', ...(clients.some(isLinearizable) ? [linearizableBucket.name] : [])];
  return buckets.flatMap((bucket) => Object.keys(actionsOf).map((key) => ({ bucket, key })));
}

export class PlainStubs {
  readonly #deps: WatchersDependencies;
  readonly #stubs: readonly PlainStub[];

  constructor(dependencies: WatchersDependencies) {
    this.#deps = dependencies;
    this.#stubs = plainStubKeys(dependencies.plan).map(
      (name) => new PlainStub(dependencies, name, actionsOf[name.key] ?? []),
    );
  }

  start(): void {
    for (const stub of this.#stubs) stub.start();
  }

  async stop(): Promise<void> {
    for (const stub of this.#stubs) stub.isStopped = true;
    for (const stub of this.#stubs) await stub.finish();
  }

  async end(): Promise<readonly Violation[]> {
    const { cluster } = this.#deps;
    for (const stub of this.#stubs) await stub.readFinally();
    return this.#stubs.flatMap(({ history }) => {
      const key = { ...history, ...cluster.observed(history.bucket, history.key) };
      return atMostOnce(history).filter(() => !isExempt('lost-disks', hasLostMajority(key, cluster.faults)));
    });
  }
}

export class PlainStub {
  readonly history: StubHistory;
  isStopped = false;
  readonly #deps: WatchersDependencies;
  readonly #client: FeatureClient;
  readonly #actions: readonly StubRequest['action'][];
  readonly #ids = new Map<StubRequest, Uint8Array>();
  readonly #attempts: Promise<unknown>[] = [];
  #running: Promise<unknown> = Promise.resolve();

  constructor(
    dependencies: WatchersDependencies,
    { bucket, key }: KeyName,
    actions: readonly StubRequest['action'][],
  ) {
    this.#actions = actions;
    this.#deps = dependencies;
    this.#client = new FeatureClient(dependencies, `${bucket}-${key}`);
    this.history = { bucket, key, requests: [], sightings: [] };
  }

  start(): void {
    this.#running = this.#run().then(() => Promise.all(this.#attempts));
  }

  finish(): Promise<void> {
    return this.#client.finish(this.#running, 'all plain stubs stop');
  }

  readFinally(): Promise<void> {
    const reading = this.#client.insist((node) => this.#read(node));
    return this.#client.finish(reading, `${this.history.bucket}/${this.history.key} is readable`);
  }

  /** Makes `count` requests, and waits until none of their attempts is in flight. */
  async writeSome(count: number): Promise<void> {
    for (let made = 0; made < count; made++) await this.#write();
    await Promise.all(this.#attempts);
  }

  /** Sends each request again, the oldest last, and then reads the key. */
  async resendAll(): Promise<void> {
    for (const request of this.history.requests.toReversed()) await this.#broadcast(request);
    await Promise.all(this.#attempts);
    await this.#client.insist((node) => this.#read(node));
  }

  async #run(): Promise<void> {
    const client = this.#client;
    const { random } = client;
    const { requests } = this.history;
    while (!this.isStopped && requests.length < requestsMax) {
      await client.pause(random.between(1, 900));
      if (requests.length > 0 && random.percent(35))
        await this.#broadcast(random.pick(random.percent(60) ? requests.slice(-3) : requests));
      else {
        const count = random.pick([1, 1, 1, 2]);
        await Promise.all(Array.from({ length: count }, () => this.#write()));
      }
      if (random.percent(70)) await this.#read(client.node);
    }
  }

  async #write(): Promise<void> {
    const { random } = this.#client;
    const { requests } = this.history;
    const number = requests.length + 1;
    const action = random.pick(this.#actions);
    const hasTtl = action === 'touch' || action === 'update';
    const ttlYears = hasTtl ? ttlStepYears * (1 + (number % ttlSteps)) : undefined;
    const request: StubRequest = { number, action, ttlYears, attempts: [] };
    requests.push(request);
    this.#ids.set(request, Buffer.from(Array.from({ length: 16 }, () => random.below(256))));
    for (let round = 0; round < roundsMax && !this.isStopped; round++) {
      await this.#broadcast(request);
      if (request.attempts.some(({ outcome }) => outcome === 'done')) return;
      if (request.attempts.every(({ outcome }) => outcome === 'not-applied')) return;
      await this.#client.pause(random.between(1, 300));
    }
  }

  /** Sends the request to up to three nodes. Returns with the first response, so later requests can overtake the other attempts. */
  async #broadcast(request: StubRequest): Promise<void> {
    const client = this.#client;
    const { random } = client;
    const nodes = client.shuffledNodes.slice(0, random.pick([1, 2, 2, 3]));
    const attempts = nodes.map(async (node, index) => {
      if (index > 0 && random.percent(50)) await client.pause(random.between(1, random.pick([5, 50, 1_000])));
      await this.#attempt(request, node);
    });
    this.#attempts.push(...attempts);
    await Promise.race(attempts);
  }

  async #attempt(request: StubRequest, node: ClientConnection): Promise<void> {
    const { time } = this.#deps;
    const attempt: StubAttempt = {
      node: node.node,
      sentMs: time.nowMs,
      returnedMs: Number.POSITIVE_INFINITY,
      outcome: 'unknown',
    };
    request.attempts.push(attempt);
    const result = await this.#send(request, node);
    attempt.returnedMs = time.nowMs;
    if (result.kind === 'answered')
      attempt.outcome = result.response.applied === false ? 'not-applied' : 'done';
    else if (result.detail?.writeOutcome === WriteOutcome.WRITE_OUTCOME_NOT_APPLIED)
      attempt.outcome = 'not-applied';
  }

  async #send(
    request: StubRequest,
    node: ClientConnection,
  ): Promise<CallResult<{ readonly applied?: boolean | undefined }>> {
    const { number, action, ttlYears = 0, attempts } = request;
    const { bucket, key, sightings } = this.history;
    const { time } = this.#deps;
    const shared = {
      key: keyIn(bucket, key),
      options: { strength, requestId: this.#ids.get(request) as Uint8Array },
    };
    const ttl = { seconds: ttlYears * yearSeconds };
    const call = this.#client.random.percent(15)
      ? { timeoutMs: this.#client.random.between(5, 100) }
      : callOptions;
    if (action === 'put')
      return node.put(PutRequest.fromPartial({ ...shared, value: { data: Buffer.from(`${number}`) } }), call);
    if (action === 'delete') return node.delete(DeleteRequest.fromPartial(shared), call);
    if (action === 'touch')
      return node.touch(TouchRequest.fromPartial({ ...shared, expiry: { $case: 'ttl', value: ttl } }), call);

    const changes = [{ path: [`${number}`], change: { $case: 'count', value: '1' } as const }];
    const sentMs = time.nowMs;
    const result = await node.update(UpdateRequest.fromPartial({ ...shared, changes, ttl }), call);
    if (result.kind === 'failed') return result;
    const { value, report } = result.response;
    // In a linearizable bucket, a replayed response has no value.
    if (value === undefined && report?.replayed === true) return { kind: 'answered', response: {} };
    sightings.push({
      update: number,
      node: node.node,
      // A replayed response may describe the state at the time of the first attempt.
      sentMs: report?.replayed === true ? (attempts[0] as StubAttempt).sentMs : sentMs,
      returnedMs: time.nowMs,
      counts: new Map(countsOf(value)),
      ttlsYears: [],
    });
    return { kind: 'answered', response: {} };
  }

  async #read(node: ClientConnection): Promise<CallResult<GetResponse>> {
    const { bucket, key, sightings } = this.history;
    const { time } = this.#deps;
    const sentMs = time.nowMs;
    const request = GetRequest.fromPartial({ key: keyIn(bucket, key), options: { strength } });
    const result = await node.get(request, callOptions);
    if (result.kind === 'failed') return result;
    const counts = new Map<number, number>();
    const ttlsYears: (number | undefined)[] = [];
    for (const { body, expireTime } of result.response.versions) {
      if (body === undefined || body.$case === 'deleted') continue;
      const shown: readonly (readonly [number, number])[] =
        body.$case === 'merged'
          ? countsOf(body.value)
          : [[Number(Buffer.from(body.value.data).toString()), 1]];
      for (const [number, count] of shown) counts.set(number, (counts.get(number) ?? 0) + count);
      ttlsYears.push(expireTime && ttlYearsOf(expireTime.seconds));
    }
    sightings.push({ update: undefined, node: node.node, sentMs, returnedMs: time.nowMs, counts, ttlsYears });
    return result;
  }
}

function countsOf(value: MergedValue | undefined): readonly (readonly [number, number])[] {
  return Object.entries(value?.fields ?? {}).map(([name, { count }]) => [Number(name), Number(count)]);
}

function ttlYearsOf(expireSeconds: number): number {
  return ttlStepYears * Math.round((expireSeconds - epochMicros / 1e6) / (ttlStepYears * yearSeconds));
}
