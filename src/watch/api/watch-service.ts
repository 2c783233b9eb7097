/** WatchService: streams key changes to clients. src/watch chooses which replicas to follow and handles replica failures. */

import type { NodeContext } from '../../context/node-context.ts';
import { compareBytes } from '../../core/bytes.ts';
import { type ConsistencyLevel, quorumLevelOf, responsesNeeded } from '../../core/consistency-level.ts';
import { grouped, invalid, OperationError } from '../../core/failure.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { keyTarget, rangeTarget, type Target } from '../../core/permission.ts';
import { type WatchRequest, WatchServiceDefinition } from '../../gen/kindred/v1/watch.ts';
import { type Service, service } from '../../grpc-server/service.ts';
import { type KeyLimits, namedKey } from '../../key-value/named-key.ts';
import { levelOf } from '../../key-value/request-options.ts';
import { agreedMicros } from '../../key-value/request-time.ts';
import type { GuardedStream, GuardedStreams } from '../../membership/stream-guard.ts';
import { namedRange } from '../../scan/api/named-range.ts';
import type { WatchTokens } from '../core/resume-point.ts';
import type { WatchedKeys } from '../core/watched-keys.ts';
import { onlyPartitionOf } from '../followed-share.ts';
import type { WatchHub } from '../watch-hub.ts';
import { WatchMemory } from '../watch-memory.ts';
import { ClientWatch } from './client-watch.ts';
import { isLinearizable, SharedReads, type SharedReadsDependencies } from './shared-reads.ts';
import { WatchQuotas } from './watch-quota.ts';

export interface WatchServiceDependencies
  extends Pick<NodeContext, 'env' | 'tokens'>,
    SharedReadsDependencies {
  readonly hub: WatchHub;
  readonly streamGuard: GuardedStreams;
  readonly watchTokens: WatchTokens;
  /** The number of open watches. The service updates it. */
  readonly open: { count: number };
  /** Called when a client is disconnected because it stopped reading. */
  readonly onStalled: () => void;
}

export interface WatchServiceOptions extends KeyLimits {
  /** How long to keep trying to read a linearizable key from its leader before the watch fails. */
  readonly requestMs: number;
  readonly watchesMax: number;
  /** See `WatchMemory`. */
  readonly batchBytesMax: number;
}

export function watchService(dependencies: WatchServiceDependencies, options: WatchServiceOptions): Service {
  const { env, hub, buckets, watchTokens, open, streamGuard } = dependencies;
  const shared = {
    ...dependencies,
    reads: new SharedReads(dependencies, options),
    quotas: new WatchQuotas(env),
    batches: new WatchMemory(env, options.batchBytesMax),
    // A watch reads linearizable values while it holds their batch of keys. With one limit for both, watches could deadlock.
    values: new WatchMemory(env, options.batchBytesMax),
    onClosed(call: GuardedStream): void {
      open.count--;
      streamGuard.delete(call);
    },
  };
  const { layout, self } = hub.dependencies;
  return service(
    WatchServiceDefinition,
    {
      async watch(request, call) {
        const { bucket, keys, scope: target } = watchTarget(request.target, buckets, options);
        const level = readLevelOf(request, bucket);
        const strength = quorumLevelOf({ kind: 'level', level, region: layout.regionOf?.(self) });
        const { resumeToken, includeCurrent, omitData, reportExpiry } = request;
        const scope = new Uint8Array(watchTokens.scopeOf(target));
        let resume =
          resumeToken.length === 0 ? undefined : watchTokens.decode(resumeToken, scope, 'resume_token');
        // The timers of the previous stream are gone, so the watch must list the keys again to find those that expire.
        if (reportExpiry === true && resume?.mayExpire === true) resume = { ...resume, isSynced: false };
        if (reportExpiry === true && !includeCurrent)
          throw invalid('report_expiry', 'requires include_current; set both');
        if (!isLinearizable(bucket)) agreedMicros(dependencies);
        if (open.count >= options.watchesMax) {
          const problem = `this node has reached its limit of ${grouped(options.watchesMax)} watches; use another node, or raise memory.budget_bytes`;
          throw new OperationError({ kind: 'overloaded', retryAfterMs: 1_000, problem });
        }
        // The current values follow a sync with a quorum, whatever the level.
        const mustList = includeCurrent && resume?.isSynced !== true;
        const partition = onlyPartitionOf(keys, layout);
        const needed = mustList && strength.kind === 'level' ? strength.level : level;
        streamGuard.add(call, { bucket: bucket.name, partition, level: needed });
        open.count++;
        const watched = {
          bucket,
          keys,
          scope,
          resume,
          strength,
          omitData,
          reportExpiry,
          isCurrentWanted: includeCurrent,
        };
        new ClientWatch(shared, watched, call).start();
      },
    },
    { watch: { verb: 'read', on: ({ target }) => permissionTarget(target) } },
    { watches: ['Watch'], selfLimited: ['Watch'] },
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

/** Returns the level that the client asked for. Throws OperationError if the bucket can't be read at that level. */
function readLevelOf({ consistency = 0 }: WatchRequest, bucket: Bucket): ConsistencyLevel {
  const level = levelOf(consistency, 'consistency') ?? bucket.readLevel;
  if (isLinearizable(bucket)) {
    if (level === 'quorum' || level === 'linearizable') return 'quorum';
    throw invalid(
      'consistency',
      'must be LINEARIZABLE, QUORUM or unspecified, because the bucket is linearizable',
    );
  }
  const needed = responsesNeeded({ kind: 'level', level }, bucket.replication, 'read');
  if (needed.kind === 'invalid') throw invalid('consistency', needed.problem);
  return level;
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
