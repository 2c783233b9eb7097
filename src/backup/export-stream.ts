/** Wrappers for the streaming RPCs that exports and imports use. */

import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import {
  type ExportRequest,
  ExportResponse,
  ExportServiceDefinition,
  type ImportResponse,
} from '../gen/kindred/v1/export.ts';
import {
  KeyValueServiceDefinition,
  OperationResult,
  type PipelineRequest,
  type PipelineResponse,
} from '../gen/kindred/v1/kv.ts';
import type { ItemStatus } from '../gen/kindred/v1/types.ts';
import { encodeMessage } from '../grpc-server/encode-message.ts';
import type { ClusterClient } from '../toolkit/client/client.ts';
import { CallFailure, itemFailure } from '../toolkit/client/failure.ts';
import { resumedStream } from '../toolkit/client/resumed-stream.ts';
import { isOutdated, isTransientFailure } from './retry-budget.ts';

/** Records stay encoded here, because only record-json.ts needs their content. */
export interface ExportedPart extends Omit<ExportResponse, 'records' | 'corrections'> {
  readonly records: readonly Uint8Array[];
  readonly corrections: readonly Uint8Array[];
}

/** A bucket was read to its end, but may hold part of a transaction. `mayRetry` is true if starting over is likely to help. */
export class TornBucket extends CallFailure {
  readonly mayRetry: boolean;

  constructor(proof: ExportedPart['proof']) {
    super({
      message: `its transactions may not be whole, because ${proof?.reason ?? 'the node sent no proof'}. If that happens again, add --allow-incomplete to save it anyway`,
      code: 'ABORTED',
      outcome: 'not-a-write',
    });
    this.mayRetry = proof?.retryable === true;
  }
}

/** The tag of `ExportResponse.records` and `ImportRequest.records`. */
export const recordsTag = 10;
const correctionsTag = 50;
const pieceTag = 18;
const continuesTag = 24;
const resultsTag = 10;
const idTag = 8;
const putTag = 34;
const wireType = 7;
/** The gRPC status code UNAUTHENTICATED. */
const unauthenticated = 16;

/** If a machine dies, its connections just hang, so only a timeout can detect the failure. */
const defaultTimeouts = { timeoutMs: 10_000, keepaliveMs: 10_000 };

const { export: exportMethod, import: importMethod } = ExportServiceDefinition.methods;
const exportService = {
  ...ExportServiceDefinition,
  methods: {
    export: { ...exportMethod, responseType: { decode: partOf } },
    import: { ...importMethod, requestType: { encode: (bytes: Uint8Array) => ({ finish: () => bytes }) } },
  },
};

const { pipeline } = KeyValueServiceDefinition.methods;
const encodePipeline = (request: PipelineRequest) => ({
  finish: () => encodeMessage(pipeline.requestType, request),
});
const pipelineService = {
  ...KeyValueServiceDefinition,
  methods: {
    pipeline: { ...pipeline, requestType: { encode: encodePipeline }, responseType: { decode: resultsOf } },
  },
};

/**
 * Exports a range through any endpoint, and fails over to the next one if a node fails. Ends early without an error when `stop` is
 * aborted. `mapVersion` is a cluster map version that includes the bucket (see `isOutdated`). If `waitsForFirst` is false, the
 * export fails at once if no endpoint can start it. If `mayWait` is false, it doesn't wait to resume either. Throws CallFailure.
 */
export async function* exportRange(
  client: ClusterClient,
  wanted: ExportRequest,
  stop: AbortSignal,
  {
    mapVersion = 0,
    waitsForFirst = true,
    mayWait = true,
  }: { readonly mapVersion?: number; readonly waitsForFirst?: boolean; readonly mayWait?: boolean } = {},
): AsyncGenerator<ExportedPart, void, undefined> {
  const request = { ...wanted, includeTouches: true };
  const parts = resumedStream(client, {
    stop,
    open: (endpoint, stop) => new ExportNode(client, endpoint).export(request, stop),
    isTransient: (failure) => isTransientFailure(failure) || isOutdated(failure, mapVersion),
    waitsForFirst,
    mayWait,
    // A resumed export is unproven, so a brief stall must not move it to another node.
    toleratesStalls: wanted.wholeTransactions === true,
  });
  for await (const part of parts) {
    request.resumeToken = part.resumeToken;
    yield part;
    if (part.done) return;
  }
}

/** Evaluates the last part of an export that was requested with `wholeTransactions` and `reportTransactions`. */
export function hasWholeTransactions(
  { proof, hadTransactions }: Pick<ExportedPart, 'proof' | 'hadTransactions'>,
  isLinearizable: boolean,
): boolean {
  return !isLinearizable || hadTransactions === false || proof?.proven === true;
}

/** A connection to one node for long streams. The streams throw CallFailure, and end without an error when `stop` is aborted. */
export class ExportNode {
  readonly endpoint: string;
  readonly #client: ClusterClient;

  constructor(
    client: ClusterClient,
    endpoint: string,
    timeouts: { timeoutMs: number; keepaliveMs: number } = defaultTimeouts,
  ) {
    this.endpoint = endpoint;
    this.#client = client.withTimeouts(timeouts);
  }

  /** Connects to the node. Call this before opening a stream that writes data. */
  connect(stop: AbortSignal): Promise<void> {
    return this.#client.connect(this.endpoint, stop).catch(rethrowAsUnknown);
  }

  close(): void {
    this.#client.close();
  }

  /** Streams exported records, and closes the connection when the stream ends. */
  async *export(request: ExportRequest, stop: AbortSignal): AsyncGenerator<ExportedPart, void, undefined> {
    try {
      yield* this.#client.stream(this.endpoint, exportService, 'export', [request], { stop });
    } finally {
      this.close();
    }
  }

  /** Opens an import stream. Build the `messages` with `recordsMessage` and `pieceMessages`. */
  import(messages: AsyncIterable<Uint8Array>, stop: AbortSignal): AsyncIterable<ImportResponse> {
    const responses = this.#client.stream(this.endpoint, exportService, 'import', messages, { stop });
    return this.#untilNewToken(responses, ({ failures }) => failures);
  }

  pipeline(messages: AsyncIterable<PipelineRequest>, stop: AbortSignal): AsyncIterable<PipelineResponse> {
    const responses = this.#client.stream(this.endpoint, pipelineService, 'pipeline', messages, { stop });
    return this.#untilNewToken(responses, ({ results }) => results);
  }

  /**
   * Yields responses, but throws if an item is rejected as unauthenticated and a new token is available. When a token expires, the
   * node keeps the stream open and rejects each item. The caller must open a new stream to send the new token.
   */
  async *#untilNewToken<Response>(
    responses: AsyncIterable<Response>,
    itemsOf: (response: Response) => readonly { readonly status: ItemStatus | undefined }[],
  ): AsyncGenerator<Response, void, undefined> {
    const { token } = this.#client;
    try {
      for await (const response of responses) {
        const rejection = itemsOf(response).find(({ status }) => status?.code === unauthenticated)?.status;
        if (rejection !== undefined && this.#client.token !== token)
          throw Object.assign(itemFailure(rejection, this.endpoint), { hasNewToken: true });
        yield response;
      }
    } catch (error) {
      rethrowAsUnknown(error);
    }
  }
}

/** Rethrows the error. A connection failure gets an unknown outcome, because earlier streams may have imported records. */
function rethrowAsUnknown(error: unknown): never {
  throw error instanceof CallFailure && error.reason === 'CONNECTION' ? error.afterUnknown() : error;
}

export function recordsMessage(records: readonly Uint8Array[]): Uint8Array {
  const writer = new BinaryWriter();
  for (const record of records) writer.uint32(recordsTag).bytes(record);
  return writer.finish();
}

/** Splits an encoded record that is too large for a single message. */
export function pieceMessages(record: Uint8Array, pieceBytes: number): readonly Uint8Array[] {
  const messages: Uint8Array[] = [];
  for (let from = 0; from < record.length; from += pieceBytes) {
    const to = from + pieceBytes;
    const writer = new BinaryWriter().uint32(pieceTag).bytes(record.subarray(from, to));
    messages.push((to < record.length ? writer.uint32(continuesTag).bool(true) : writer).finish());
  }
  return messages;
}

function partOf(bytes: Uint8Array): ExportedPart {
  const reader = new BinaryReader(bytes);
  const records: Uint8Array[] = [];
  const corrections: Uint8Array[] = [];
  const others: Uint8Array[] = [];
  while (reader.pos < reader.len) {
    const from = reader.pos;
    const tag = reader.uint32();
    if (tag === recordsTag) records.push(reader.bytes());
    else if (tag === correctionsTag) corrections.push(reader.bytes());
    else {
      reader.skip(tag & wireType);
      others.push(bytes.subarray(from, reader.pos));
    }
  }
  return { ...ExportResponse.decode(Buffer.concat(others)), records, corrections };
}

/** Decodes a PipelineResponse. Skips decoding the responses to successful puts, because an import doesn't need them. */
function resultsOf(bytes: Uint8Array): PipelineResponse {
  const reader = new BinaryReader(bytes);
  const results: OperationResult[] = [];
  while (reader.pos < reader.len) {
    const tag = reader.uint32();
    if (tag !== resultsTag) {
      reader.skip(tag & wireType);
      continue;
    }
    const length = reader.uint32();
    const start = reader.pos;
    // In a successful put, the ID field is directly followed by the put response. In a failure, a status field comes between the
    // two. An ID of 0 isn't encoded at all.
    const id = length > 0 && reader.uint32() === idTag ? reader.uint32() : undefined;
    const isPut = id !== undefined && bytes[reader.pos] === putTag;
    reader.pos = start + length;
    results.push(
      isPut
        ? { id, status: undefined, result: undefined }
        : OperationResult.decode(bytes.subarray(start, reader.pos)),
    );
  }
  return { results };
}
