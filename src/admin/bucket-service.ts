import { grouped, invalid } from '../core/failure.ts';
import { historyAgeMs } from '../core/history/history-limits.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { leaderRegionOf } from '../core/layout/regions.ts';
import { onAnything } from '../core/permission.ts';
import {
  BucketServiceDefinition,
  ConflictPolicy,
  type GetBucketRequest,
  type ListBucketsRequest,
  type ListBucketsResponse,
  type Bucket as WireBucket,
} from '../gen/kindred/v1/bucket.ts';
import { durationOfMs } from '../grpc-server/protobuf-time.ts';
import { type Service, service } from '../grpc-server/service.ts';
import { checkBucketName, namedBucket } from '../key-value/named-key.ts';
import { blindWrites, durabilities, handoffs, levelMessage } from '../key-value/request-options.ts';

const pageSizeMax = 1000;

/** Serves GetBucket and ListBuckets. `buckets` is keyed by name and may change at any time. */
export function bucketService(buckets: ReadonlyMap<string, Bucket>, membersMax?: number): Service {
  return service(
    BucketServiceDefinition,
    {
      async getBucket({ name }: GetBucketRequest) {
        return { bucket: bucketMessage(namedBucket(name, buckets, 'name')), maxMembers: membersMax };
      },
      async listBuckets(
        { pageSize, pageToken }: ListBucketsRequest,
        { rights },
      ): Promise<ListBucketsResponse> {
        if (pageSize > pageSizeMax) {
          throw invalid('page_size', `must be at most ${grouped(pageSizeMax)}, got ${grouped(pageSize)}`);
        }
        // The token is the last bucket name on the previous page, so paging stays correct if buckets are created or deleted.
        if (pageToken !== '') checkBucketName(pageToken, 'page_token');
        const isShown = (bucket: string): boolean =>
          (pageToken === '' || bucket > pageToken) &&
          rights?.allows('any', { kind: 'anything', bucket }) !== false;
        const rest = [...buckets.keys()].sort().filter(isShown);
        const page = rest.slice(0, pageSize === 0 ? pageSizeMax : pageSize);
        return {
          buckets: page.map((name) => bucketMessage(buckets.get(name) as Bucket)),
          nextPageToken: page.length < rest.length ? (page.at(-1) as string) : '',
        };
      },
    },
    { getBucket: onAnything(({ name }) => name), listBuckets: onAnything() },
  );
}

const policies: Readonly<Record<Bucket['conflictPolicy'], ConflictPolicy>> = {
  siblings: ConflictPolicy.CONFLICT_POLICY_SIBLINGS,
  'last-write-wins': ConflictPolicy.CONFLICT_POLICY_LAST_WRITE_WINS,
  linearizable: ConflictPolicy.CONFLICT_POLICY_LINEARIZABLE,
};

function bucketMessage(bucket: Bucket): WireBucket {
  return {
    name: bucket.name,
    replication: bucket.replication,
    defaultRead: levelMessage(bucket.readLevel),
    defaultWrite: levelMessage(bucket.writeLevel),
    defaultHandoff: handoffs[bucket.handoff],
    defaultDurability: durabilities[bucket.durability],
    conflictPolicy: policies[bucket.conflictPolicy],
    defaultBlindWrite: blindWrites[bucket.blindWrite],
    warnSiblings: bucket.siblingsWarn,
    maxSiblings: bucket.siblingsMax,
    defaultTtl: bucket.ttlMs === undefined ? undefined : durationOfMs(bucket.ttlMs),
    maxValueBytes: bucket.valueBytesMax,
    copies: { ...bucket.copies },
    leaderRegion: bucket.conflictPolicy === 'linearizable' ? (leaderRegionOf(bucket) ?? '') : '',
    history: bucket.history,
    historyAge: bucket.history === undefined ? undefined : durationOfMs(historyAgeMs(bucket)),
  };
}
