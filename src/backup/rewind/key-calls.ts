/** The calls that a rewind makes to the live cluster. */

import { randomBytes } from 'node:crypto';
import {
  ExportServiceDefinition,
  ImportRequest,
  type ImportResponse,
  RewindRequest,
} from '../../gen/kindred/v1/export.ts';
import {
  type BatchGetRequest,
  type BatchGetResponse,
  KeyValueServiceDefinition,
  type ScanRequest,
  type ScanResponse,
} from '../../gen/kindred/v1/kv.ts';
import { WriteOptions } from '../../gen/kindred/v1/types.ts';
import type { RequestOf, ResponseOf } from '../../key-value/operation-messages.ts';
import type { ClusterClient } from '../../toolkit/client/client.ts';
import { CallFailure, itemFailure } from '../../toolkit/client/failure.ts';
import { resumedScan } from '../../toolkit/client/resumed-stream.ts';
import { isTransientFailure, RetryBudget } from '../retry-budget.ts';

/** Each method throws CallFailure. */
export interface KeyCalls {
  get(request: RequestOf<'get'>): Promise<ResponseOf<'get'>>;
  rewind(request: RewindRequest): Promise<unknown>;
  batchGet(request: BatchGetRequest): AsyncIterable<BatchGetResponse>;
  scan(request: ScanRequest): AsyncIterable<ScanResponse>;
}

const batchSilentMsMax = 10_000;
const pieceSilentMsMax = 60_000;
/** It fits the lowest `limits.message_bytes_max`. */
const pieceBytes = 60 * 1024;

/** Calls on a single key fail over and retry, until `stop` is aborted. A batch is tried once. */
export function clusterCalls(client: ClusterClient, stop: AbortSignal): KeyCalls {
  const service = KeyValueServiceDefinition;
  return {
    get: (request) => retried(() => client.query(service, 'get', request), stop),
    rewind: (request) =>
      request.dryRun ? retried(() => rewind(client, request), stop) : retriedWrite(client, request, stop),
    batchGet(request) {
      const [endpoint] = client.candidates();
      const options = { stop, silentMsMax: batchSilentMsMax };
      return client.stream(endpoint as string, service, 'batchGet', [request], options);
    },
    scan: (request) => resumedScan(client, request, stop),
  };
}

/** Returns true if a write failed because another client has written the key. */
export function isRace(error: unknown): boolean {
  return error instanceof CallFailure && ['CONFLICT', 'TYPE_MISMATCH', 'KEY_EXISTS'].includes(error.reason);
}

async function rewind(client: ClusterClient, request: RewindRequest): Promise<void> {
  try {
    await client[request.dryRun ? 'query' : 'mutate'](ExportServiceDefinition, 'rewind', request);
  } catch (error) {
    if (!(error instanceof CallFailure) || error.outcome === 'unknown' || !isOversized(error)) throw error;
    await rewindInPieces(client, error.endpoint, request);
  }
}

/** A full bucket has the same code and reason, so only gRPC's standard message tells them apart. */
function isOversized({ reason, message }: CallFailure): boolean {
  return reason === 'TOO_LARGE' && message.startsWith('Received message');
}

async function rewindInPieces(
  client: ClusterClient,
  endpoint: string,
  request: RewindRequest,
): Promise<void> {
  const bytes = RewindRequest.encode(request).finish();
  const pieces: ImportRequest[] = [];
  for (let from = 0; from < bytes.length; from += pieceBytes) {
    const to = from + pieceBytes;
    const rewindPiece = bytes.subarray(from, to);
    pieces.push({ ...ImportRequest.create(), rewindPiece, continues: to < bytes.length });
  }
  // Ctrl-C doesn't cancel the call, because its outcome would then be unknown.
  const options = { stop: new AbortController().signal, silentMsMax: pieceSilentMsMax };
  let last: ImportResponse | undefined;
  for await (const response of client.stream(endpoint, ExportServiceDefinition, 'import', pieces, options))
    last = response;
  const status = last?.failures[0]?.status;
  if (status !== undefined) throw itemFailure(status, endpoint);
}

function retriedWrite(client: ClusterClient, request: RewindRequest, stop: AbortSignal): Promise<void> {
  const requestId = randomBytes(16);
  return retried(
    (retry) =>
      rewind(client, { ...request, options: WriteOptions.create({ ...request.options, requestId, retry }) }),
    stop,
  );
}

async function retried<Response>(
  send: (isRetry: boolean) => Promise<Response>,
  stop: AbortSignal,
): Promise<Response> {
  let budget: RetryBudget | undefined;
  let isUncertain = false;
  for (;;) {
    try {
      return await send(isUncertain);
    } catch (error) {
      if (!(error instanceof CallFailure)) throw error;
      const failure: CallFailure = isUncertain ? error.afterUnknown() : error;
      if (stop.aborted || !isTransientFailure(error) || error.reason === 'REQUEST_FORGOTTEN') throw failure;
      isUncertain = failure.outcome === 'unknown';
      budget ??= new RetryBudget(stop);
      await budget.pause(failure);
    }
  }
}
