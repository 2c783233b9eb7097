/** The server and client sides of the `scanPartition` peer call. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import { MalformedError } from '../core/binary.ts';
import { mapKeyOf } from '../core/bytes.ts';
import type { ReplicaFailureReason } from '../core/failure.ts';
import type { PartitionId } from '../core/identity.ts';
import { isInRange, orderOf } from '../core/layout/key-range.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { withState } from '../core/partition-state.ts';
import {
  ReplicaError_Kind,
  type ScannedPartition,
  type ScannedRecord,
  ScanPartition_Content,
} from '../gen/kindred/peer/v1/peer.ts';
import { replicaError } from '../peer-link/peer-calls.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import { type RequestFailure, request } from '../peer-link/peer-request.ts';
import type { PeerCallHandlers } from '../peer-link/served-calls.ts';
import { notSynced, stateFields, stateIn } from '../peer-link/state-fields.ts';
import { pageFields } from '../previous-release/expected-fields.ts';
import { EngineError } from '../storage/engine.ts';
import {
  type FailedPage,
  type PagedRecord,
  PageExpiredError,
  type PagesClient,
  type PagesRequest,
  type PagesResponse,
  type PartitionPage,
  type PartitionPages,
  pageReadMax,
} from './partition-pages.ts';

export const contents: Readonly<Record<'keys' | 'digests' | 'records', ScanPartition_Content>> = {
  keys: ScanPartition_Content.CONTENT_UNSPECIFIED,
  digests: ScanPartition_Content.CONTENT_DIGESTS,
  records: ScanPartition_Content.CONTENT_RECORDS,
};

const noBytes = new Uint8Array(0);
/** The timeout for a page request, including the time that it spends queued and throttled. */
export const pageTimeoutMs = 10_000;

/** Throws MalformedError. */
export function contentIn(content: ScanPartition_Content): keyof typeof contents {
  const name = (['keys', 'digests', 'records'] as const).find((each) => contents[each] === content);
  if (name === undefined) throw new MalformedError(`unknown page content ${content}`);
  return name;
}

export type PageCalls = Required<Pick<PeerCallHandlers, 'scanPartition'>>;

export function pageCalls(pages: PartitionPages, layout: Pick<ClusterLayout, 'serving'>): PageCalls {
  return {
    scanPartition: async (call, { deadlineMs, mapVersion }) => {
      const { replication, partition, further, from, to, withDeleted, recordsMax, reverse } = call;
      const partitions = [partition, ...further] as PartitionId[];
      if (partitions.some((each, at) => each <= (partitions[at - 1] ?? -1)))
        throw new MalformedError('partitions are not in ascending order');
      const content = contentIn(call.content);
      // Copy the keys, which alias a frame that may be reused during the disk read.
      const range = to.length === 0 ? undefined : { from: from.slice(), to: to.slice(), reverse };
      const request = {
        ownerClass: replication as OwnerClass,
        partitions,
        range,
        content,
        withDeleted,
        withDependent: call.withDependent,
        recordsMax: Math.max(1, recordsMax),
        caller: call.caller,
        partitionsPerHash: call.partitionsPerHash,
        readMax: {
          records: Math.min(pageReadMax.records, call.readRecordsMax || pageReadMax.records),
          bytes: Math.min(pageReadMax.bytes, call.readBytesMax || pageReadMax.bytes),
        },
      };
      if (pages.rejects(request)) return notSynced;
      let read: readonly PartitionPage[];
      try {
        read = await pages.read(request, deadlineMs);
      } catch (error) {
        if (!(error instanceof PageExpiredError)) throw error;
        return replicaError(ReplicaError_Kind.KIND_EXPIRED, error.message);
      }
      // If the cluster map has changed, this node may have dropped the partitions before the read.
      if (mapVersion !== layout.serving)
        throw new WrongLayoutError('the cluster map changed while the page request was queued');
      const [first, ...rest] = read.map((page) => messageOf(page, reverse)) as [ScannedPartition];
      return { $case: 'scannedPartition', value: { ...first, further: rest } };
    },
  };
}

function messageOf(
  { records, through, hash, hasStatusRecords, cost, state = 'complete' }: PartitionPage,
  reverse: boolean,
): ScannedPartition {
  return {
    records: records.map(({ key, digest, isLive, record }) => ({
      key,
      record: record ?? noBytes,
      digest: bytesOf(digest),
      live: isLive,
      damaged: digest === undefined,
    })),
    through: through ?? noBytes,
    hash: bytesOf(hash),
    further: [],
    hasStatusRecords: hasStatusRecords === true,
    readRecords: cost?.records,
    readBytes: cost?.bytes,
    deadRecords: cost?.dead,
    ...stateFields[state],
    ...pageFields(reverse),
  };
}

export class OwnPages implements PagesClient {
  readonly #pages: PartitionPages;
  readonly #layout: Pick<ClusterLayout, 'serving'>;

  constructor(pages: PartitionPages, layout: Pick<ClusterLayout, 'serving'>) {
    this.#pages = pages;
    this.#layout = layout;
  }

  read(request: PagesRequest, mapVersion: number): Promise<PagesResponse> {
    return readOwn<PagesResponse>(this.#layout, mapVersion, async () =>
      this.#pages.rejects(request)
        ? failed('syncing')
        : { kind: 'pages', pages: await this.#pages.read(request) },
    );
  }
}

/** Reads from the local replica, and reports a failure as a peer would. */
export async function readOwn<Response>(
  layout: Pick<ClusterLayout, 'serving'>,
  mapVersion: number,
  read: () => Promise<Response>,
): Promise<Response | FailedPage> {
  if (mapVersion !== layout.serving) return failed('wrong-layout');
  try {
    const response = await read();
    // If the cluster map has changed, this node may have dropped the partitions before the read.
    return mapVersion === layout.serving ? response : failed('wrong-layout');
  } catch (error) {
    if (error instanceof PageExpiredError) return failed('timed-out');
    if (error instanceof EngineError) return failed('storage-failed');
    throw error;
  }
}

export class PeerPages implements PagesClient {
  readonly #link: Pick<PeerLink, 'call' | 'peer'>;

  constructor(link: Pick<PeerLink, 'call' | 'peer'>) {
    this.#link = link;
  }

  async read(wanted: PagesRequest, mapVersion: number): Promise<PagesResponse> {
    const { ownerClass, partitions, range, content, withDeleted, withDependent, recordsMax } = wanted;
    const [partition, ...further] = partitions as [PartitionId];
    const value = {
      replication: ownerClass,
      partition,
      further,
      from: range?.from ?? noBytes,
      to: range?.to ?? noBytes,
      content: contents[content],
      withDeleted,
      withDependent,
      recordsMax,
      reverse: range?.reverse === true,
      caller: wanted.caller,
      partitionsPerHash: wanted.partitionsPerHash,
      readRecordsMax: wanted.readMax?.records,
      readBytesMax: wanted.readMax?.bytes,
    };
    const store = this.#link.peer?.replicaId;
    const outcome = await request(this.#link, 'scanPartition', value, {
      timeoutMs: pageTimeoutMs,
      mapVersion,
    });
    // If the node's store was replaced during the call, it is no longer the replica that the scan chose.
    if (this.#link.peer?.replicaId !== store) return failed('lost');
    if (outcome.kind === 'reply') return responseOf(outcome.value, wanted);
    return failureOf(outcome);
  }
}

export function failureOf(outcome: RequestFailure): FailedPage {
  return failed(outcome.kind === 'error' ? (reasons[outcome.error.kind] ?? 'rejected') : outcome.kind);
}

export function failed(reason: ReplicaFailureReason): FailedPage {
  return { kind: 'failed', reason };
}

const reasons: Partial<Record<ReplicaError_Kind, ReplicaFailureReason>> = {
  [ReplicaError_Kind.KIND_WRONG_LAYOUT]: 'wrong-layout',
  [ReplicaError_Kind.KIND_OVERLOADED]: 'overloaded',
  [ReplicaError_Kind.KIND_EXPIRED]: 'timed-out',
  [ReplicaError_Kind.KIND_SYNCING]: 'syncing',
  [ReplicaError_Kind.KIND_STORAGE_FAILED]: 'storage-failed',
};

function responseOf(reply: ScannedPartition, request: PagesRequest): PagesResponse {
  const pages = [reply, ...reply.further];
  const isRight = pages.length <= request.partitions.length && pages.every((page) => isPageOf(page, request));
  if (!isRight) return failed('lost');
  return { kind: 'pages', pages: pages.map((page) => withState(pageOf(page), stateIn(page))) };
}

/** Validates a page. Its keys must be sorted and within the requested range, or the scan couldn't safely resume after them. */
function isPageOf({ records, through }: ScannedPartition, { range }: Pick<PagesRequest, 'range'>): boolean {
  const keys = records.map(({ key }) => key);
  if (range === undefined) return keys.length === 0 && through.length === 0;
  const order = orderOf(range);
  if (through.length > 0 && (keys.length === 0 || order(keys.at(-1) as Uint8Array, through) < 0))
    keys.push(through);
  return keys.every(
    (key, at) => isInRange(range, key) && (at === 0 || order(keys[at - 1] as Uint8Array, key) < 0),
  );
}

function pageOf(page: ScannedPartition): PartitionPage {
  const { records, through, hash, hasStatusRecords, readRecords, readBytes = 0, deadRecords = 0 } = page;
  return {
    cost:
      readRecords === undefined ? undefined : { records: readRecords, bytes: readBytes, dead: deadRecords },
    records: records.map(pagedRecord),
    through: through.length === 0 ? undefined : through,
    hash: hash.length === 0 ? undefined : mapKeyOf(hash),
    hasStatusRecords,
  };
}

function pagedRecord({ key, record, digest, live, damaged: corrupt }: ScannedRecord): PagedRecord {
  return {
    key,
    digest: corrupt ? undefined : mapKeyOf(digest),
    isLive: live,
    record: record.length === 0 ? undefined : record,
  };
}

/** Hashes and digests are compared as strings with one character for each byte. */
function bytesOf(text: string | undefined): Uint8Array {
  return text === undefined ? noBytes : Buffer.from(text, 'latin1');
}
