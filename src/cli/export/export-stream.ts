/** The streams of ExportService, and the Pipeline stream of an import. They use grpc-js, which most other commands avoid loading. */

import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import { connectivityState } from '@grpc/grpc-js';
import { type Channel, ClientError, createChannel, createClient, Metadata, Status } from 'nice-grpc';
import {
  ExportRequest,
  ExportResponse,
  ExportServiceDefinition,
  ImportResponse,
} from '../../gen/kindred/v1/export.ts';
import {
  KeyValueServiceDefinition,
  OperationResult,
  type PipelineRequest,
  type PipelineResponse,
} from '../../gen/kindred/v1/kv.ts';
import type { ItemStatus } from '../../gen/kindred/v1/types.ts';
import { encodeMessage } from '../../grpc-server/encode-message.ts';
import { codeText } from '../../grpc-server/status-code.ts';
import type { ClusterClient } from '../client/client.ts';
import { type CallFailure, callFailure, itemFailure } from '../client/failure.ts';
import { credentialsOf } from '../client/grpc-credentials.ts';
import { CallError, checkToken } from '../client/node-connection.ts';
import { proxyOf } from '../client/proxy.ts';

/** Records stay encoded here, because only record-json.ts looks into them. */
export interface ExportedPart extends Omit<ExportResponse, 'records'> {
  readonly records: readonly Uint8Array[];
}

const recordsTag = 10;
const pieceTag = 18;
const continuesTag = 24;
const resultsTag = 10;
const idTag = 8;
const putTag = 34;
const wireType = 7;
/** HTTP/2's own 64 KiB would let an answer from far away bring no more in a round trip. */
const windowBytes = 4 * 1024 * 1024;

/** A machine that has disappeared neither refuses a connection nor ends one. So it is left after these times. */
export interface ConnectionTimeouts {
  /** For a new connection. */
  readonly connectMs: number;
  /** After such a silence the node is sent a ping, and has as long to answer it. */
  readonly keepaliveMs: number;
}

const usualRetryBudget: ConnectionTimeouts = { connectMs: 10_000, keepaliveMs: 10_000 };

const definition = {
  ...ExportServiceDefinition,
  methods: {
    export: {
      ...ExportServiceDefinition.methods.export,
      requestType: ExportRequest,
      responseType: { encode: notSent, decode: partOf },
    },
    import: {
      ...ExportServiceDefinition.methods.import,
      requestType: {
        encode: (bytes: Uint8Array) => ({ finish: () => bytes }),
        decode: (bytes: Uint8Array) => bytes,
      },
      responseType: ImportResponse,
    },
  },
};

const { pipeline } = KeyValueServiceDefinition.methods;
/** Without `fromPartial`, which nice-grpc would call to copy every request. */
const pipelineDefinition = {
  pipeline: {
    path: `/${KeyValueServiceDefinition.fullName}/${pipeline.name}`,
    requestStream: true,
    responseStream: true,
    requestSerialize: (request: PipelineRequest) => encodeMessage(pipeline.requestType, request),
    requestDeserialize: (bytes: Uint8Array) => pipeline.requestType.decode(bytes),
    responseSerialize: notSent,
    responseDeserialize: resultsOf,
    options: {},
  },
} as const;

/** One node, for streams. */
export class ExportNode {
  readonly endpoint: string;
  readonly #access: Pick<ClusterClient, 'tls' | 'token'>;
  readonly #channel: Channel;
  readonly #connectMs: number;

  constructor(
    access: Pick<ClusterClient, 'tls' | 'token'>,
    endpoint: string,
    { connectMs, keepaliveMs }: ConnectionTimeouts = usualRetryBudget,
  ) {
    const { tls } = access;
    this.endpoint = endpoint;
    this.#access = access;
    this.#connectMs = connectMs;
    this.#channel = createChannel(endpoint, tls && credentialsOf(tls), {
      'grpc.enable_channelz': 0,
      'grpc.max_receive_message_length': -1,
      'grpc.max_send_message_length': -1,
      'grpc-node.flow_control_window': windowBytes,
      'grpc.keepalive_time_ms': keepaliveMs,
      'grpc.keepalive_timeout_ms': keepaliveMs,
    });
  }

  close(): void {
    this.#channel.close();
  }

  /** Throws CallFailure. */
  export(request: ExportRequest, signal: AbortSignal): AsyncGenerator<ExportedPart, void, undefined> {
    return this.#told(false, signal, (options) =>
      createClient(definition, this.#channel).export(request, { ...options, signal }),
    );
  }

  /** `messages`: as `importMessages` makes them. Throws CallFailure. */
  import(
    messages: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): AsyncGenerator<ImportResponse, void, undefined> {
    const responses = this.#told(true, signal, (options) =>
      createClient(definition, this.#channel).import(messages, { ...options, signal }),
    );
    return this.#untilNewToken(responses, ({ failures }) => failures);
  }

  /** Throws CallFailure. */
  pipeline(
    messages: AsyncIterable<PipelineRequest>,
    signal: AbortSignal,
  ): AsyncGenerator<PipelineResponse, void, undefined> {
    const responses = this.#told(true, signal, (options) =>
      createClient(pipelineDefinition, this.#channel).pipeline(messages, { ...options, signal }),
    );
    return this.#untilNewToken(responses, ({ results }) => results);
  }

  /** When the token expires, the node keeps the stream open and rejects each item. Only a new stream can send the new token. */
  async *#untilNewToken<Response>(
    responses: AsyncIterable<Response>,
    itemsOf: (response: Response) => readonly { readonly status: ItemStatus | undefined }[],
  ): AsyncGenerator<Response, void, undefined> {
    const { token } = this.#access;
    for await (const response of responses) {
      const rejection = itemsOf(response).find(
        ({ status }) => status?.code === Status.UNAUTHENTICATED,
      )?.status;
      if (rejection !== undefined && this.#access.token !== token)
        throw Object.assign(itemFailure(rejection, this.endpoint), { hasNewToken: true });
      yield response;
    }
  }

  async *#told<Response>(
    writes: boolean,
    signal: AbortSignal,
    call: (options: {
      readonly metadata: Metadata;
      readonly onTrailer: (trailer: Metadata) => void;
    }) => AsyncIterable<Response>,
  ): AsyncGenerator<Response, void, undefined> {
    await this.connect(writes, signal);
    let status: Uint8Array | undefined;
    const onTrailer = (trailer: Metadata): void => {
      status = trailer.get('grpc-status-details-bin') as Uint8Array | undefined;
    };
    const { token } = this.#access;
    const metadata = new Metadata(token === undefined ? {} : { authorization: `Bearer ${token}` });
    try {
      yield* call({ metadata, onTrailer });
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      const failure = this.#failure(error, status, writes);
      failure.hasNewToken = failure.code === 'UNAUTHENTICATED' && this.#access.token !== token;
      throw failure;
    }
  }

  /**
   * Every call does this first. Returns also when the connection has failed, because a call then says why. Throws CallFailure after
   * `connectMs`, and if others could read the token.
   */
  async connect(writes: boolean, signal: AbortSignal): Promise<void> {
    try {
      checkToken(this.#access, this.endpoint, await proxyOf(this.endpoint));
      await this.#connected(signal);
    } catch (error) {
      if (!(error instanceof CallError)) throw error;
      throw callFailure(error, { endpoint: this.endpoint, writes });
    }
  }

  /** Throws CallError. */
  async #connected(signal: AbortSignal): Promise<void> {
    const deadlineMs = Date.now() + this.#connectMs;
    while (!signal.aborted) {
      const state = this.#channel.getConnectivityState(true);
      if (state !== connectivityState.IDLE && state !== connectivityState.CONNECTING) return;
      const isLate = await new Promise<boolean>((resolve) => {
        signal.addEventListener('abort', () => resolve(false), { once: true });
        this.#channel.watchConnectivityState(state, deadlineMs, (error) => resolve(error !== undefined));
      });
      if (!isLate || signal.aborted) continue;
      const end = { code: 'UNAVAILABLE', message: 'connect timed out', status: undefined };
      throw new CallError(end, { sent: false, proxy: undefined });
    }
  }

  #failure({ code, details }: ClientError, status: Uint8Array | undefined, writes: boolean): CallFailure {
    const error = new CallError(
      { code: codeText(code), message: details, status },
      { sent: true, proxy: undefined },
    );
    return callFailure(error, { endpoint: this.endpoint, writes });
  }
}

/** A message with these encoded records. */
export function recordsMessage(records: readonly Uint8Array[]): Uint8Array {
  const writer = new BinaryWriter();
  for (const record of records) writer.uint32(recordsTag).bytes(record);
  return writer.finish();
}

/** Messages with one encoded record that is too large for any. */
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
  const others: Uint8Array[] = [];
  while (reader.pos < reader.len) {
    const from = reader.pos;
    const tag = reader.uint32();
    if (tag === recordsTag) records.push(reader.bytes());
    else {
      reader.skip(tag & wireType);
      others.push(bytes.subarray(from, reader.pos));
    }
  }
  return { ...ExportResponse.decode(Buffer.concat(others)), records };
}

/** Decodes a PipelineResponse, but skips the response to a successful put, which an import doesn't need. */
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
    // The ID comes first unless it is 0, and a status would precede the put.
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

function notSent(): never {
  throw new Error('assertion failed: only nodes send this message');
}
