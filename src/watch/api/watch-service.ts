/** WatchService: streams key changes to clients. src/watch chooses which replicas to follow and handles replica failures. */

import { status } from '@grpc/grpc-js';
import type { NodeContext } from '../../context/node-context.ts';
import { compareBytes } from '../../core/bytes.ts';
import { decodeRecord } from '../../core/causality/record-codec.ts';
import { quorumLevelOf, responsesNeeded, type Strength } from '../../core/consistency-level.ts';
import { invalid, OperationError } from '../../core/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { splitRecordKey } from '../../core/layout/record-key.ts';
import { keyTarget, rangeTarget, type Target } from '../../core/permission.ts';
import { Semaphore, sleep } from '../../env/async.ts';
import { crc32 } from '../../env/crc32.ts';
import type { RangeEntry } from '../../gen/kindred/peer/v1/peer.ts';
import { type GetResponse, GetResponse_State } from '../../gen/kindred/v1/kv.ts';
import { ErrorDetail, ErrorReason } from '../../gen/kindred/v1/types.ts';
import {
  KeyChange,
  type WatchRequest,
  type WatchResponse,
  WatchServiceDefinition,
} from '../../gen/kindred/v1/watch.ts';
import { encodeMessage } from '../../grpc-server/encode-message.ts';
import { timestampOf } from '../../grpc-server/protobuf-time.ts';
import { type Service, type StreamingCall, service } from '../../grpc-server/service.ts';
import { itemStatusOf, StatusError } from '../../grpc-server/status.ts';
import { type KeyLimits, namedKey } from '../../key-value/named-key.ts';
import type { OperationDependencies } from '../../key-value/operation.ts';
import { getResponseOf, type ReadView } from '../../key-value/read-response.ts';
import { levelOf } from '../../key-value/request-options.ts';
import type { KeyOperations } from '../../linearizable/key-operation.ts';
import { namedRange } from '../../scan/api/named-range.ts';
import type { WatchTokens } from '../core/resume-point.ts';
import type { WatchedKeys } from '../core/watched-keys.ts';
import { runWatch } from '../watch-run.ts';
import type { WatchDependencies, WatchMessage } from '../watcher.ts';
import { ExpiryEvents } from './expiry-events.ts';
import { isReadFailure, readFromLeader } from './watched-reads.ts';

export interface WatchServiceDependencies extends Pick<NodeContext, 'env' | 'tokens'> {
  readonly watch: WatchDependencies;
  readonly buckets: ReadonlyMap<string, Bucket>;
  readonly watchTokens: WatchTokens;
  readonly keyOperations: KeyOperations;
  readonly coordination: Pick<OperationDependencies['coordination'], 'read'>;
}

export interface WatchServiceOptions extends KeyLimits {
  /** How long to keep trying to read a linearizable key from its leader before the watch fails. */
  readonly requestMs: number;
}

/** The maximum number of range watches per node. Each one examines every change on the replicas that it follows. */
const rangesMax = 100;
/** The initial and maximum number of concurrent linearizable reads per watch. */
const readsFirst = 4;
const readsMax = 32;
/** The target size of a message. A larger change is sent on its own. */
const partBytes = 256 * 1024;
const retryMs = 200;
const attempt = {
  kind: 'read',
  hasRequestId: false,
  isRetry: false,
  mapVersion: 0,
  encodeContext: undefined,
} as const;

export function watchService(dependencies: WatchServiceDependencies, options: WatchServiceOptions): Service {
  let ranges = 0;
  const expiringKeys = { count: 0 };
  return service(
    WatchServiceDefinition,
    {
      async watch(request, call) {
        const target = watchTarget(request.target, dependencies.buckets, options);
        const isRange = target.keys.kind === 'range';
        if (isRange && ranges >= rangesMax) {
          const problem = `this node has reached its limit of ${rangesMax} range watches`;
          throw new OperationError({ kind: 'overloaded', retryAfterMs: 1_000, problem });
        }
        if (isRange) ranges++;
        try {
          await new ClientWatch(dependencies, options, request, target, call).run(expiringKeys);
        } finally {
          if (isRange) ranges--;
        }
      },
    },
    { watch: { verb: 'read', on: ({ target }) => permissionTarget(target) } },
    { watches: ['Watch'] },
  );
}

/** A client that can read only keys under a prefix can watch any range that lies within that prefix. */
function permissionTarget(target: WatchRequest['target']): Target {
  if (target?.$case !== 'range') return keyTarget(target?.value);
  return rangeTarget(target.value);
}

export interface WatchTarget {
  readonly bucket: Bucket;
  readonly keys: WatchedKeys;
  /** A unique encoding of the watched key or range. Requests that watch the same keys get the same scope. */
  readonly scope: Uint8Array;
}

export function watchTarget(
  target: WatchRequest['target'],
  buckets: ReadonlyMap<string, Bucket>,
  limits: KeyLimits,
): WatchTarget {
  if (target === undefined) throw invalid('target', 'is required; set key or range');
  if (target.$case === 'key') {
    const { bucket, recordKey } = namedKey(target.value, buckets, limits);
    return { bucket, keys: { kind: 'key', recordKey }, scope: scopeOf(recordKey, nothing) };
  }
  const { bucket, range } = namedRange(target.value, buckets, limits);
  if (compareBytes(range.from, range.to) >= 0)
    throw invalid(
      'range',
      'cannot match any key; end must be greater than start, and the range must overlap the prefix',
    );
  return { bucket, keys: { kind: 'range', range }, scope: scopeOf(range.from, range.to) };
}

/** Returns the quorum level that `synced` refers to. Throws OperationError if the bucket can't be read at the requested level. */
function syncedLevelOf(
  { consistency = 0 }: WatchRequest,
  bucket: Bucket,
  region: string | undefined,
): Strength {
  const level = levelOf(consistency, 'consistency') ?? bucket.readLevel;
  if (isLinearizable(bucket)) {
    if (level === 'quorum' || level === 'linearizable') return { kind: 'level', level: 'quorum', region };
    throw invalid(
      'consistency',
      'must be LINEARIZABLE, QUORUM or unspecified, because the bucket is linearizable',
    );
  }
  const strength: Strength = { kind: 'level', level, region };
  const needed = responsesNeeded(strength, bucket.replication, 'read');
  if (needed.kind === 'invalid') throw invalid('consistency', needed.problem);
  return quorumLevelOf(strength);
}

const nothing = new Uint8Array(0);

function scopeOf(from: Uint8Array, to: Uint8Array): Uint8Array {
  const scope = new Uint8Array(2 + from.length + to.length);
  scope[0] = from.length;
  scope[1] = from.length >> 8;
  scope.set(from, 2);
  scope.set(to, 2 + from.length);
  return scope;
}

/** The watch's position, which is sent to the client with each message. */
type Known = Pick<WatchResponse, 'completeUntil' | 'resumeToken'>;

interface SizedChange {
  readonly key: Uint8Array;
  readonly change: KeyChange;
  readonly bytes: number;
}

class ClientWatch {
  readonly #deps: WatchServiceDependencies;
  readonly #options: WatchServiceOptions;
  readonly #request: WatchRequest;
  readonly #target: WatchTarget;
  readonly #call: StreamingCall<WatchResponse>;
  readonly #scope: Uint8Array;
  /** The watch's position as of the last message sent. */
  #known: Known;

  constructor(
    dependencies: WatchServiceDependencies,
    options: WatchServiceOptions,
    request: WatchRequest,
    target: WatchTarget,
    call: StreamingCall<WatchResponse>,
  ) {
    this.#deps = dependencies;
    this.#options = options;
    this.#request = request;
    this.#target = target;
    this.#call = call;
    this.#scope = dependencies.watchTokens.scopeOf(target.scope);
    this.#known = { completeUntil: undefined, resumeToken: request.resumeToken };
  }

  async run(expiringKeys: { count: number }): Promise<void> {
    const { env, watch, watchTokens } = this.#deps;
    const { resumeToken, includeCurrent, reportExpiry } = this.#request;
    const strength = syncedLevelOf(this.#request, this.#target.bucket, watch.layout.regionOf?.(watch.self));
    const resume =
      resumeToken.length === 0 ? undefined : watchTokens.decode(resumeToken, this.#scope, 'resume_token');
    const client = new AbortController();
    if (this.#call.cancelled) client.abort();
    this.#call.onCancel(() => client.abort());
    const request = { keys: this.#target.keys, isCurrentWanted: includeCurrent, strength, resume };
    const { signal } = client;
    if (reportExpiry !== true)
      return await runWatch(watch, request, { signal, notify: (message) => this.#notify(message) });
    if (!includeCurrent) throw invalid('report_expiry', 'requires include_current; set both');
    const sending = new Semaphore(1);
    const failed = Promise.withResolvers<never>();
    const expiry = new ExpiryEvents({
      env,
      total: expiringKeys,
      read: (recordKey) => this.#readExpiring(recordKey, strength),
      send: (recordKey, state, isCurrent) =>
        sending.run(async () => {
          if (isCurrent()) await this.#send([changeOf(recordKey, state)]);
        }),
      onError: failed.reject,
    });
    const notify = (message: WatchMessage): Promise<void> => sending.run(() => this.#notify(message, expiry));
    // The timers of the previous stream are gone, so a resumed watch must list the keys again.
    const unsynced = resume && { ...resume, isSynced: false };
    try {
      await Promise.race([
        runWatch(watch, { ...request, resume: unsynced }, { signal, notify }),
        failed.promise,
      ]);
    } finally {
      expiry.stop();
      client.abort();
    }
  }

  #send(changes: KeyChange[], gap = false, synced = false): Promise<void> | undefined {
    return this.#call.send({
      changes,
      gap,
      synced,
      reportExpiry: this.#request.reportExpiry,
      ...this.#known,
    });
  }

  async #readExpiring(recordKey: Uint8Array, strength: Strength): Promise<GetResponse> {
    const { env, coordination, tokens } = this.#deps;
    const key = { bucket: this.#bucket, recordKey };
    const deadlineMs = env.clock.monotonicMs() + this.#options.requestMs;
    if (isLinearizable(key.bucket)) return await readFromLeader(this.#deps, key, true, deadlineMs);
    const view = this.#viewOf(recordKey, true);
    const { record } = await coordination.read({
      ...key,
      strength,
      fallback: [],
      minContext: undefined,
      deadlineMs,
    });
    return getResponseOf(record, undefined, view, tokens);
  }

  async #notify(message: WatchMessage, expiry?: ExpiryEvents): Promise<void> {
    const { entries, isListed, isReplayed, isGap: gap, isSynced: synced, knownUntil, point } = message;
    if (gap) expiry?.clear();
    let changes: KeyChange[] = [];
    let length = 0;
    for await (const read of this.#changesOf(entries))
      for (const { key, change, bytes } of read) {
        if (isListed && change.state?.state === GetResponse_State.STATE_ABSENT) continue;
        if (change.state !== undefined) expiry?.sent(key, change.state);
        if (length > 0 && length + bytes > partBytes) {
          // This is only part of the batch. Send the previous token, so that a client that resumes here gets the whole batch again.
          await this.#send(changes);
          changes = [];
          length = 0;
        }
        changes.push(isReplayed ? { ...change, replayed: true } : change);
        length += bytes;
      }
    this.#known = {
      completeUntil: knownUntil === 0 ? undefined : timestampOf(knownUntil),
      resumeToken: this.#deps.watchTokens.encode(point, this.#scope),
    };
    await this.#send(changes, gap, synced);
  }

  /**
   * The bucket's current settings. Throws OperationError if the bucket was deleted, became linearizable or stopped being
   * linearizable.
   */
  get #bucket(): Bucket {
    const { name, conflictPolicy } = this.#target.bucket;
    const bucket = this.#deps.buckets.get(name);
    if (bucket === undefined || isLinearizable(bucket) !== isLinearizable({ conflictPolicy }))
      throw new OperationError({ kind: 'bucket-unknown', bucket: name });
    return bucket;
  }

  /** Reads large linearizable values a few at a time, because they stay in memory until the client receives them. */
  async *#changesOf(entries: readonly RangeEntry[]): AsyncGenerator<readonly SizedChange[], void, undefined> {
    if (!isLinearizable(this.#bucket)) {
      yield entries.map(({ key, record }) => ({
        key,
        change: changeOf(key, this.#stateOf(key, record)),
        bytes: key.length + record.length,
      }));
      return;
    }
    let width = readsFirst;
    for (let from = 0; from < entries.length; ) {
      const keys = entries.slice(from, from + width).map(({ key }) => key);
      from += keys.length;
      const states = await Promise.all(keys.map((key) => this.#readFromLeader(key)));
      const read = states.flatMap((state, at) => {
        if (state === undefined) return [];
        const key = keys[at] as Uint8Array;
        const change = changeOf(key, state);
        return [{ key, change, bytes: encodeMessage(KeyChange, change).length }];
      });
      yield read;
      const length = read.reduce((sum, { bytes }) => sum + bytes, 0);
      width = length < partBytes / 2 ? Math.min(readsMax, width * 2) : Math.max(1, width >> 1);
    }
  }

  #stateOf(recordKey: Uint8Array, record: Uint8Array): GetResponse {
    const view = this.#viewOf(recordKey, this.#request.omitData);
    const decoded = record.length === 0 ? undefined : decodeRecord(record, crc32);
    return getResponseOf(decoded, undefined, view, this.#deps.tokens);
  }

  #viewOf(recordKey: Uint8Array, omitData: boolean): ReadView {
    return { recordKey, nowMicros: this.#deps.env.clock.wallMicros(), onConflict: 'return-all', omitData };
  }

  /**
   * Reads a key through its leader, because the watched replica may hold a write that will never commit. The leader waits for
   * in-flight writes, so the watch doesn't miss a committed write that the replica has already stored. Returns `undefined` if the
   * client has disconnected. Throws StatusError or OperationError if the key can't be read.
   */
  async #readFromLeader(recordKey: Uint8Array): Promise<GetResponse | undefined> {
    const { env } = this.#deps;
    const untilMs = env.clock.monotonicMs() + this.#options.requestMs;
    while (!this.#call.cancelled) {
      const bucket = this.#bucket;
      try {
        return await readFromLeader(this.#deps, { bucket, recordKey }, this.#request.omitData, untilMs);
      } catch (error) {
        if (!isReadFailure(error)) throw error;
        if (env.clock.monotonicMs() + retryMs >= untilMs) throw unreadable(error);
        await sleep(env.timers, retryMs);
      }
    }
    return undefined;
  }
}

function isLinearizable({ conflictPolicy }: Pick<Bucket, 'conflictPolicy'>): boolean {
  return conflictPolicy === 'linearizable';
}

function changeOf(recordKey: Uint8Array, state: GetResponse): KeyChange {
  return { key: splitRecordKey(recordKey), state: { ...state, report: undefined }, replayed: false };
}

/** Converts a read error to a status. A timeout means that the leader couldn't reach a majority, so it becomes UNAVAILABLE. */
function unreadable(error: OperationError | StatusError): StatusError {
  const item = error instanceof StatusError ? error.item : itemStatusOf(error.failure, attempt);
  if (item.code !== status.DEADLINE_EXCEEDED) return new StatusError(item);
  const reason = ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS;
  const detail = ErrorDetail.create({ ...item.detail, reason, safeToRetry: true });
  return new StatusError({ ...item, code: status.UNAVAILABLE, detail });
}
