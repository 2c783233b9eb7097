/** The server and client sides of the `scanKeys` peer call. */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import { MalformedError } from '../core/binary.ts';
import type { PartitionId } from '../core/identity.ts';
import type { OwnerClass } from '../core/layout/owner-class.ts';
import { WrongLayoutError } from '../core/layout/wrong-layout.ts';
import { ReplicaError_Kind, type ScanKeys } from '../gen/kindred/peer/v1/peer.ts';
import { replicaError } from '../peer-link/peer-calls.ts';
import type { PeerLink } from '../peer-link/peer-link.ts';
import { request } from '../peer-link/peer-request.ts';
import type { PeerCallHandlers } from '../peer-link/served-calls.ts';
import { notSynced, stateFields, stateIn } from '../peer-link/state-fields.ts';
import type { KeyPages, KeysPage, KeysRequest } from './key-pages.ts';
import { contentIn, contents, failed, failureOf, pageTimeoutMs, readOwn } from './page-calls.ts';
import { type FailedPage, PageExpiredError, pageReadMax } from './partition-pages.ts';

export type KeysResponse = { readonly kind: 'page'; readonly page: KeysPage } | FailedPage;

/** Reads a page from a replica. `mapVersion` is the version of the cluster map that the caller used to choose the replica. */
export type KeysClient = (request: KeysRequest, mapVersion: number) => Promise<KeysResponse>;

export type KeyPageCalls = Required<Pick<PeerCallHandlers, 'scanKeys'>>;

type Serving = Pick<ClusterLayout, 'serving'>;

const noBytes = new Uint8Array(0);

export function keyPageCalls(pages: KeyPages, layout: Serving): KeyPageCalls {
  return {
    scanKeys: async (call, { deadlineMs, mapVersion }) => {
      let page: KeysPage | undefined;
      try {
        page = await pages.read(requestIn(call), deadlineMs);
      } catch (error) {
        if (!(error instanceof PageExpiredError)) throw error;
        return replicaError(ReplicaError_Kind.KIND_EXPIRED, error.message);
      }
      if (page === undefined) return notSynced;
      // If the cluster map has changed, this node may have dropped the partitions before the read.
      if (mapVersion !== layout.serving)
        throw new WrongLayoutError('the cluster map changed while the page request was queued');
      const { rows, through = noBytes, cost, states } = page;
      const value = {
        rows,
        through,
        readRecords: cost.records,
        readBytes: cost.bytes,
        deadRecords: cost.dead,
        incomplete: [...states.keys()],
        states: [...states.values()].map((state) => stateFields[state].state ?? 0),
      };
      return { $case: 'scannedKeys', value };
    },
  };
}

/** Copies the bytes, which alias a frame that may be reused during the disk read. */
function requestIn(call: ScanKeys): KeysRequest {
  const { folderOffset: offset, withDeleted, caller, isFirst } = call;
  const copy = (bytes: Uint8Array): Uint8Array => new Uint8Array(bytes);
  const within = (wanted: number, max: number): number => Math.max(1, Math.min(wanted, max));
  if (call.from.length === 0 || call.to.length === 0) throw new MalformedError('a scan needs a range');
  return {
    ownerClass: call.ownerClass as OwnerClass,
    range: { from: copy(call.from), to: copy(call.to), reverse: call.reverse },
    partitions: copy(call.partitions),
    nearest: copy(call.nearest),
    content: contentIn(call.content),
    withDeleted,
    folders: offset === 0 ? undefined : { offset, delimiter: copy(call.delimiter) },
    rowsMax: within(call.rowsMax, pageReadMax.records),
    readMax: {
      records: within(call.readRecordsMax, pageReadMax.records),
      bytes: within(call.readBytesMax, pageReadMax.bytes),
    },
    caller,
    isFirst,
  };
}

export function ownKeys(pages: KeyPages, layout: Serving): KeysClient {
  return (wanted, mapVersion) =>
    readOwn(layout, mapVersion, async () => {
      const page = await pages.read(wanted);
      return page === undefined ? failed('syncing') : ({ kind: 'page', page } as const);
    });
}

export function peerKeys(link: Pick<PeerLink, 'call' | 'peer'>): KeysClient {
  return async ({ range, folders, readMax, content, caller = '', ...wanted }, mapVersion) => {
    const call = {
      ...wanted,
      from: range.from,
      to: range.to,
      reverse: range.reverse === true,
      content: contents[content],
      folderOffset: folders?.offset ?? 0,
      delimiter: folders?.delimiter ?? noBytes,
      readRecordsMax: readMax.records,
      readBytesMax: readMax.bytes,
      caller,
    };
    const store = link.peer?.replicaId;
    const outcome = await request(link, 'scanKeys', call, { timeoutMs: pageTimeoutMs, mapVersion });
    // If the node's store was replaced during the call, it is no longer the replica that the scan chose.
    if (link.peer?.replicaId !== store) return failed('lost');
    if (outcome.kind !== 'reply') return failureOf(outcome);
    const { rows, through, readRecords, readBytes, deadRecords, incomplete, states } = outcome.value;
    const page = {
      rows,
      through: through.length === 0 ? undefined : through,
      cost: { records: readRecords, bytes: readBytes, dead: deadRecords },
      states: new Map(incomplete.map((each, at) => [each as PartitionId, stateIn({ state: states[at] })])),
    };
    return { kind: 'page', page };
  };
}
