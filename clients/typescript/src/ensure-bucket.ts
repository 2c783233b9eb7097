/** Creates a bucket unless it exists. Any number of clients can do this concurrently. */

import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import { type Channel, createClient } from 'nice-grpc';
import { backoffMs } from './backoff.ts';
import { checkOptions, described, shapes } from './check-options.ts';
import type { Endpoint } from './endpoints.ts';
import { InvalidArgument, KindredError, ownDetail } from './error.ts';
import { errorOf, notSent, prepared, throwIfClosed } from './failure.ts';
import { type Bucket, ConflictPolicy as WirePolicy } from './gen/kindred/v1/bucket.ts';
import * as wire from './gen/kindred/v1/types.ts';
import {
  type BlindWrite,
  type CallOptions,
  type ConsistencyLevel,
  type Durability,
  enumValue,
  type Handoff,
} from './options.ts';
import type { StreamCalls } from './resumed-stream.ts';
import { RetryBudget } from './retry-budget.ts';
import { pause } from './waiting.ts';

/** How a bucket handles concurrent writes. See docs/concepts/bucket-types.md. */
export type ConflictPolicy = 'SIBLINGS' | 'LAST_WRITE_WINS' | 'LINEARIZABLE';

/** The settings of a bucket. For their defaults, see docs/reference/configuration.md. */
export interface BucketSettings {
  readonly conflictPolicy?: ConflictPolicy | undefined;
  /** The TTL of values that are written without an expiration, in milliseconds. */
  readonly defaultTtlMs?: number | undefined;
  /** The replication factor (N). */
  readonly replication?: number | undefined;
  /** The number of replicas in each region, such as `{ eu: 3, us: 3 }`. Use it instead of `replication`. */
  readonly copies?: Readonly<Record<string, number>> | undefined;
  /** The region whose replicas normally lead the keys of a linearizable bucket. */
  readonly leaderRegion?: string | undefined;
  /** The consistency level of reads that don't specify one. */
  readonly readLevel?: ConsistencyLevel | undefined;
  /** The consistency level of writes that don't specify one. */
  readonly writeLevel?: ConsistencyLevel | undefined;
  readonly durability?: Durability | undefined;
  readonly handoff?: Handoff | undefined;
  readonly blindWrite?: BlindWrite | undefined;
  /** The number of siblings at which nodes start to log warnings about a key. */
  readonly siblingsWarn?: number | undefined;
  /** The maximum number of siblings per key. */
  readonly siblingsMax?: number | undefined;
  /** The maximum size of a value, up to 1 MiB. */
  readonly valueBytesMax?: number | undefined;
  /** The number of writes that the history of each key keeps. */
  readonly history?: number | undefined;
  /** How many milliseconds the history keeps a write after it has been replaced. */
  readonly historyMs?: number | undefined;
}

interface Setting {
  /** The name in a configuration file, which CreateBucket uses too. */
  readonly key: string;
  readonly read: (bucket: Bucket) => number | string | undefined;
  /** For an enum, the generated table and the prefix of its names. */
  readonly names?: readonly [Readonly<Record<string, number>>, string];
}

const levels = [wire.ConsistencyLevel, 'CONSISTENCY_LEVEL_'] as const;
const table: Readonly<Record<keyof BucketSettings, Setting>> = {
  conflictPolicy: {
    key: 'conflict_policy',
    read: (bucket) => bucket.conflictPolicy,
    names: [WirePolicy, 'CONFLICT_POLICY_'],
  },
  defaultTtlMs: { key: 'ttl_ms', read: (bucket) => millisecondsOf(bucket.defaultTtl) },
  replication: { key: 'replication', read: (bucket) => bucket.replication },
  copies: { key: 'copies', read: (bucket) => copiesText(bucket.copies) || undefined },
  leaderRegion: { key: 'leader_region', read: (bucket) => bucket.leaderRegion || undefined },
  readLevel: { key: 'read_level', read: (bucket) => bucket.defaultRead, names: levels },
  writeLevel: { key: 'write_level', read: (bucket) => bucket.defaultWrite, names: levels },
  durability: {
    key: 'durability',
    read: (bucket) => bucket.defaultDurability,
    names: [wire.Durability, 'DURABILITY_'],
  },
  handoff: { key: 'handoff', read: (bucket) => bucket.defaultHandoff, names: [wire.Handoff, 'HANDOFF_'] },
  blindWrite: {
    key: 'blind_write',
    read: (bucket) => bucket.defaultBlindWrite,
    names: [wire.BlindWrite, 'BLIND_WRITE_'],
  },
  siblingsWarn: { key: 'siblings_warn', read: (bucket) => bucket.warnSiblings },
  siblingsMax: { key: 'siblings_max', read: (bucket) => bucket.maxSiblings },
  valueBytesMax: { key: 'value_bytes_max', read: (bucket) => bucket.maxValueBytes },
  history: { key: 'history', read: (bucket) => bucket.history },
  historyMs: { key: 'history_ms', read: (bucket) => millisecondsOf(bucket.historyAge) },
};

function millisecondsOf(duration: Bucket['defaultTtl']): number | undefined {
  return duration && duration.seconds * 1000 + duration.nanos / 1e6;
}

/** Changing the cluster map takes longer than a write, especially when several clients compete. */
const TIMEOUT_MS_MIN = 30_000;
/** A node uses FAILED_PRECONDITION both for a lost race and for permanent problems, so it is retried only this many times. */
const REJECTIONS_MAX = 8;

/** Returns true if the cluster confirmed that this call created the bucket. Throws KindredError. */
export async function ensureBucket(
  calls: StreamCalls,
  name: string,
  settings: BucketSettings,
  options: CallOptions,
): Promise<boolean> {
  checkOptions(settings, shapes.bucketSettings, true);
  checkOptions(options, shapes.call, true);
  const request = prepared(true, () => requestOf(name, settings));
  throwIfClosed(calls.endpoints, undefined);
  const { defaults } = calls.attempts;
  const timeoutMs = Math.max(defaults.timeoutMs, TIMEOUT_MS_MIN);
  using budget = prepared(true, () => new RetryBudget(options, { ...defaults, timeoutMs }));
  const creation = new Creation(calls, request, budget, options.signal);
  checkSettings(await creation.findOrCreate(), settings);
  await Promise.all(calls.endpoints.configured.map((endpoint) => creation.waitFor(endpoint)));
  return creation.isCreated;
}

class Creation {
  isCreated = false;
  readonly #calls: StreamCalls;
  readonly #request: CreateRequest;
  readonly #budget: RetryBudget;
  readonly #signal: AbortSignal | undefined;
  #isUncertain = false;

  constructor(
    calls: StreamCalls,
    request: CreateRequest,
    budget: RetryBudget,
    signal: AbortSignal | undefined,
  ) {
    this.#calls = calls;
    this.#request = request;
    this.#budget = budget;
    this.#signal = signal;
  }

  /** Looks the bucket up first, so that a client without the `administer` permission succeeds if the bucket exists. */
  async findOrCreate(): Promise<Bucket> {
    let rejections = 0;
    for (let round = 1; ; round++) {
      const found = await this.#find(undefined);
      if (found !== undefined) return found;
      try {
        if (!this.isCreated) await this.#create();
      } catch (error) {
        if (!(error instanceof KindredError)) throw error;
        this.#isUncertain ||= error.outcome === 'UNKNOWN';
        const isRace = error.code === 'FAILED_PRECONDITION' && ++rejections < REJECTIONS_MAX;
        const isTransient = isRace || error.code === 'ABORTED' || error.code === 'UNAVAILABLE';
        if (!isTransient || this.#budget.remainingMs < backoffMs(round, 1)) throw this.#withOutcome(error);
      }
      await this.#pause(round);
    }
  }

  /** Waits until a node has the bucket. A node that is unavailable receives the bucket when it rejoins the cluster. */
  async waitFor(endpoint: Endpoint): Promise<void> {
    // Use a signal per endpoint, because Node warns about a signal that has more than ten listeners.
    const signal = AbortSignal.any([this.#budget.signal]);
    for (let round = 1; await this.#calls.endpoints.connectedSoon(endpoint, signal); round++) {
      try {
        if ((await this.#find(endpoint)) !== undefined) return;
      } catch (error) {
        const { code } = error as KindredError;
        if (code === 'UNAVAILABLE' || code === 'DEADLINE_EXCEEDED') return;
        throw error;
      }
      await this.#pause(round);
    }
  }

  async #create(): Promise<void> {
    await this.#calls.attempts.run(
      { isWrite: true, send: ({ channel }, call) => clusterStub(channel).createBucket(this.#request, call) },
      { signal: this.#signal, timeoutMs: Math.max(1, this.#budget.remainingMs), attempts: 1 },
    );
    this.isCreated = true;
  }

  async #find(only: Endpoint | undefined): Promise<Bucket | undefined> {
    const { attempts } = this.#calls;
    const { name } = this.#request;
    try {
      const { bucket } = await attempts.run(
        {
          isWrite: false,
          only,
          send: (endpoint, call) => (only ?? endpoint).bucket.getBucket({ name }, call),
        },
        {
          signal: this.#signal,
          timeoutMs: Math.max(1, Math.min(this.#budget.remainingMs, attempts.defaults.timeoutMs)),
          attempts: this.#budget.attempts,
        },
      );
      return bucket;
    } catch (error) {
      if (!(error instanceof KindredError)) throw error;
      if (error.reason === 'BUCKET_UNKNOWN') return undefined;
      throw this.#withOutcome(error);
    }
  }

  async #pause(round: number): Promise<void> {
    await pause(backoffMs(round, Math.random()), this.#budget.signal);
    if (!this.#budget.signal.aborted) return;
    const history = { isWrite: true, requestId: undefined, attempts: round, isUncertain: false };
    throw this.#withOutcome(errorOf(this.#budget.failure(notSent), history));
  }

  #withOutcome(error: KindredError): KindredError {
    return error.with(this.#isUncertain || this.isCreated ? 'UNKNOWN' : 'NOT_APPLIED');
  }
}

function namedSettings(settings: BucketSettings): (readonly [keyof BucketSettings, string | number])[] {
  // The server would treat empty text as unset, and place copies in the default regions. It rejects an empty map.
  const copies = settings.copies && (copiesText(settings.copies) || '{}');
  return Object.entries({ ...settings, copies }).filter(([, value]) => value !== undefined) as [
    keyof BucketSettings,
    string,
  ][];
}

/** Returns text such as `eu=3,us=3`, without the regions that have no copies. */
function copiesText(copies: Readonly<Record<string, number>>): string {
  const used = Object.entries(copies).filter(([, count]) => count !== 0);
  return used
    .map(([region, count]) => `${region}=${count}`)
    .sort()
    .join(',');
}

function requestOf(name: string, settings: BucketSettings): CreateRequest {
  if (typeof name !== 'string' || name === '')
    throw new InvalidArgument('name', `must be the name of a bucket, but got ${described(name)}`);
  return {
    name,
    settings: namedSettings(settings).map(([option, value]) => {
      const { key, names } = table[option];
      if (names === undefined) return [key, String(value)];
      enumValue(option, ...names, String(value));
      return [key, String(value).toLowerCase().replaceAll('_', '-')];
    }),
  };
}

function checkSettings(bucket: Bucket, settings: BucketSettings): void {
  for (const [option, wanted] of namedSettings(settings)) {
    const { read, names } = table[option];
    const stored = read(bucket);
    const name = Object.entries(names?.[0] ?? {}).find(([, value]) => value === stored)?.[0];
    const actual = name?.slice(names?.[1].length) ?? stored;
    // A linearizable bucket accepts QUORUM as a synonym of its own level.
    if (actual === wanted || (wanted === 'QUORUM' && actual === 'LINEARIZABLE')) continue;
    const advice =
      option === 'conflictPolicy'
        ? 'a conflict policy cannot be changed, so use another bucket name'
        : 'change the setting with "kindred bucket update", or omit it';
    throw new KindredError(
      `bucket "${bucket.name}" already exists, and its ${option} is ${actual ?? 'not set'} instead of ${wanted}; ${advice}`,
      {
        code: 'FAILED_PRECONDITION',
        outcome: 'NOT_APPLIED',
        safeToRetry: true,
        attempts: 1,
        endpoint: undefined,
        detail: ownDetail('INVALID_REQUEST', { field: option }),
        requestId: undefined,
      },
    );
  }
}

/** A CreateBucketRequest. See proto/kindred/v1/cluster.proto. */
interface CreateRequest {
  readonly name: string;
  readonly settings: readonly (readonly [string, string])[];
}

/** Returns a stub for CreateBucket. The package has no generated code for ClusterService, whose other methods are for operators. */
function clusterStub(channel: Channel): {
  createBucket(request: CreateRequest, call: object): Promise<unknown>;
} {
  const encode = ({ name, settings }: CreateRequest): Uint8Array => {
    const writer = new BinaryWriter().tag(1, WireType.LengthDelimited).string(name);
    for (const [key, value] of settings) {
      writer.tag(2, WireType.LengthDelimited).fork();
      writer
        .tag(1, WireType.LengthDelimited)
        .string(key)
        .tag(2, WireType.LengthDelimited)
        .string(value)
        .join();
    }
    return writer.finish();
  };
  const createBucket = {
    path: '/kindred.v1.ClusterService/CreateBucket',
    requestStream: false,
    responseStream: false,
    requestSerialize: encode,
    requestDeserialize: (bytes: Uint8Array) => bytes,
    responseSerialize: (bytes: Uint8Array) => bytes,
    responseDeserialize: (bytes: Uint8Array) => bytes,
    options: {},
  } as const;
  return createClient({ createBucket }, channel);
}
