/**
 * Implements RevertRange on top of a scan. Each message of the scan becomes one response once all its keys are done, so the scan's resume
 * token also resumes the revert. The keys of several messages are in flight at once, which keeps the window of writes full.
 */

import { bulkLevelOf, type ConsistencyLevel, quorumAtLeast } from '../core/consistency-level.ts';
import { invalid } from '../core/failure.ts';
import { agedBefore, historyAgeMs } from '../core/history/history-limits.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import {
  type RevertedKey,
  RevertOutcome,
  RevertRangeRequest,
  type RevertRangeResponse,
} from '../gen/kindred/v1/history.ts';
import { timestampOf } from '../grpc-server/protobuf-time.ts';
import type { StreamingCall } from '../grpc-server/service.ts';
import { agreedMicros } from '../key-value/request-time.ts';
import { namedRange, requireBounds } from '../scan/api/named-range.ts';
import {
  type FoundMessage,
  type ScanCall,
  type ScanningNode,
  type ScanStreamOptions,
  serveScan,
} from '../scan/api/scan-stream.ts';
import type { UndoneWrites } from './core/revert-plan.ts';
import { pastMicros, requireHistory, timeText } from './history-messages.ts';
import { type ScannedKey, ScannedKeyReverts } from './scanned-key-reverts.ts';

type Page = FoundMessage<ScannedKey>;

/** The scan waits while this many of its messages are unfinished. That limits the memory of a call, and how stale a scanned record is. */
const pagesMax = 3;
const silentMsMax = 1_000;
/** A resume token starts with `written_before`. */
const timeBytes = 8;

/** Rejects only with StatusError. */
export async function revertRange(
  request: RevertRangeRequest,
  call: StreamingCall<RevertRangeResponse>,
  node: ScanningNode,
): Promise<void> {
  const bucket = request.range?.bucket || 'default';
  const identity = call.rights?.describe().identity ?? '';
  const range = new RangeRevert(request, call, node);
  let isComplete = false;
  try {
    isComplete = await serveScan('RevertRange', bucket, range.scanCall, node, () => range.scanOptions());
  } finally {
    await range.stop();
    if (!request.dryRun && range.hasStarted) {
      const event = { event: 'administration', method: 'RevertRange', identity } as const;
      node.audit?.record({
        ...event,
        request: auditedRequest(request),
        outcome: isComplete ? 'done' : 'failed',
      });
    }
  }
}

class RangeRevert {
  hasStarted = false;
  /** The call as the scan sees it. */
  readonly scanCall: ScanCall<Page>;
  readonly #request: RevertRangeRequest;
  readonly #call: StreamingCall<RevertRangeResponse>;
  readonly #node: ScanningNode;
  /** Each promise resolves when its response has been sent, or rejects with the first error of the call. */
  readonly #pages: Promise<void>[] = [];
  #keys: ScannedKeyReverts | undefined;
  #beforeMicros = 0;
  /** True once a page has ended early. The token of a later page would skip its remaining keys. */
  #hasGap = false;
  #last: { readonly resumeToken: Uint8Array; readonly sentMs: number } | undefined;

  constructor(request: RevertRangeRequest, call: StreamingCall<RevertRangeResponse>, node: ScanningNode) {
    this.#request = request;
    this.#call = call;
    this.#node = node;
    const { rights, address, deadlineMs } = call;
    this.scanCall = {
      ...{ rights, address, deadlineMs },
      get cancelled() {
        return call.cancelled;
      },
      send: (page) => this.#add(page),
    };
  }

  /** Validates the request. Throws OperationError. */
  scanOptions(): ScanStreamOptions<true, ScannedKey, Page> {
    const request = this.#request;
    const named = namedRange(request.range, this.#node.buckets, this.#node.limits);
    const { bucket } = named;
    requireHistory(bucket);
    requireBounds(request, bucket, 'revert');
    const undone = undoneWrites(request, bucket, this.#node);
    const level = levelOf(bucket, request.local);
    this.#beforeMicros = undone.before;
    this.#keys = new ScannedKeyReverts(this.#node, this.#call, {
      named,
      undone,
      level,
      dryRun: request.dryRun,
      onWait: () => this.#showLife(),
    });
    const resumeToken = request.resumeToken.subarray(timeBytes);
    const range = request.range && { ...request.range, bucket: bucket.name };
    const writtenBefore = timestampOf(undone.before);
    const target = RevertRangeRequest.encode({
      ...request,
      range,
      writtenBefore,
      resumeToken: new Uint8Array(0),
    });
    return {
      named,
      strength: { kind: 'level', level },
      resumeToken,
      target: Buffer.concat([Buffer.from('revert '), target.finish()]),
      records: true,
      withDeleted: true,
      // A key on which the replicas disagree is read later, concurrently with the others.
      read: async () => true,
      rowOf: (found) => {
        const record = found.kind === 'held' ? found.record : undefined;
        return {
          row: { recordKey: found.recordKey, record },
          bytes: found.recordKey.length + (record?.length ?? 0),
        };
      },
      onStart: async () => {
        this.hasStarted = true;
        await this.#send([], { resumeToken, done: false });
      },
      messageOf: (page) => page,
    };
  }

  /** Waits for the writes in flight, and starts no others. */
  async stop(): Promise<void> {
    this.#keys?.stop();
    await Promise.allSettled(this.#pages);
  }

  async #add(page: Page): Promise<void> {
    const keys = this.#keys as ScannedKeyReverts;
    const previous = this.#pages.at(-1);
    const results = keys.revertAll(page.rows);
    const sent = Promise.allSettled([previous, results]).then(async () => {
      await previous;
      const reverted = await results;
      this.#hasGap ||= reverted === undefined;
      if (reverted !== undefined && !this.#hasGap) await this.#send(reverted, page);
    });
    // The error reaches the scan when it waits for this page.
    sent.catch(() => keys.stop());
    this.#pages.push(sent);
    if (page.done) await sent;
    else if (this.#pages.length >= pagesMax) await this.#pages.shift();
  }

  /** A quota can stretch one page over minutes, and clients leave a silent stream. */
  #showLife(): void {
    if (this.#last === undefined || this.#node.env.clock.monotonicMs() - this.#last.sentMs < silentMsMax)
      return;
    void this.#send([], { resumeToken: this.#last.resumeToken, done: false });
  }

  #send(
    all: readonly RevertedKey[],
    { resumeToken, done }: Pick<Page, 'resumeToken' | 'done'>,
  ): Promise<void> | undefined {
    const keys = all.filter(({ outcome }) => outcome !== RevertOutcome.REVERT_OUTCOME_UNCHANGED);
    this.#last = { resumeToken, sentMs: this.#node.env.clock.monotonicMs() };
    const token = Buffer.concat([Buffer.alloc(timeBytes), resumeToken]);
    token.writeDoubleLE(this.#beforeMicros);
    const writtenBefore = timestampOf(this.#beforeMicros);
    return this.#call.send({
      keys,
      unchanged: all.length - keys.length,
      writtenBefore,
      resumeToken: token,
      done,
    });
  }
}

/** A weaker level than a quorum could miss the writes to undo. */
function levelOf(
  { conflictPolicy, copies, readLevel, replication }: Bucket,
  isLocal: boolean,
): ConsistencyLevel {
  if (conflictPolicy === 'linearizable') return 'linearizable';
  return copies === undefined ? quorumAtLeast(readLevel, replication) : bulkLevelOf(isLocal);
}

/** Throws OperationError. */
function undoneWrites(request: RevertRangeRequest, bucket: Bucket, node: ScanningNode): UndoneWrites {
  const { to, deletionsOnly, author } = request;
  if (to === undefined) throw invalid('to', 'is required; specify the time whose state to restore');
  if (author === '') throw invalid('author', 'must not be empty; specify an identity, or omit it');
  const nowMicros = agreedMicros(node);
  const reach = (): string =>
    `the history of bucket "${bucket.name}" reaches back to ${timeText(agedBefore(bucket, nowMicros))}`;
  const after = pastMicros(to, 'to', nowMicros, reach);
  // The keys that were deleted that long ago may have left no trace, so they couldn't even be reported.
  if (after < nowMicros - historyAgeMs(bucket) * 1000)
    throw invalid('to', `is older than history_ms allows; ${reach()}`);
  const before = beforeMicros(request, nowMicros, reach);
  if (request.writtenBefore !== undefined && before <= after)
    throw invalid('written_before', 'must be later than "to"');
  return { after, before, deletionsOnly, author: author === undefined ? undefined : Buffer.from(author) };
}

function beforeMicros(
  { writtenBefore, resumeToken }: RevertRangeRequest,
  nowMicros: number,
  reach: () => string,
): number {
  const asked = writtenBefore && pastMicros(writtenBefore, 'written_before', nowMicros, reach);
  if (resumeToken.length === 0) return asked ?? nowMicros;
  const resumed = resumeToken.length < timeBytes ? Number.NaN : Buffer.from(resumeToken).readDoubleLE();
  if (
    Number.isSafeInteger(resumed) &&
    resumed > 0 &&
    resumed <= nowMicros + 60_000_000 &&
    (asked ?? resumed) === resumed
  )
    return resumed;
  throw invalid('resume_token', 'is corrupt, or belongs to a revert with other options', 'resume-invalid');
}

function auditedRequest({ range, to, writtenBefore, deletionsOnly, author }: RevertRangeRequest): object {
  const bounds = Object.entries(range ?? {}).map(([name, bound]) => [
    name,
    bound && Buffer.from(bound).toString(),
  ]);
  return { range: Object.fromEntries(bounds), to, writtenBefore, deletionsOnly, author };
}
