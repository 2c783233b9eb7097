/**
 * A fake server that responds to Get, Put, Delete, GetBucket and CreateBucket from a script, and records the requests. It simulates
 * conditions that are hard to produce on real nodes, such as a full disk, overload or a series of failures.
 */

import { BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import {
  status as Code,
  type MethodDefinition,
  Server,
  ServerCredentials,
  type ServerUnaryCall,
  type sendUnaryData,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { GetBucketRequest, GetBucketResponse } from '../../src/gen/kindred/v1/bucket.ts';
import { CreateBucketRequest, CreateBucketResponse } from '../../src/gen/kindred/v1/cluster.ts';
import {
  DeleteRequest,
  DeleteResponse,
  GetRequest,
  GetResponse,
  PutRequest,
  PutResponse,
} from '../../src/gen/kindred/v1/kv.ts';
import { ErrorDetail, ErrorReason, WriteOutcome } from '../../src/gen/kindred/v1/types.ts';
import { durationOfMs } from '../../src/grpc-server/protobuf-time.ts';
import { grpcStatusOf } from '../../src/grpc-server/status.ts';
import type { JsonObject } from './template.ts';

/** One scripted response. Requests after the end of the script succeed. */
export type ScriptedReply =
  | {
      readonly succeed: true;
      /** Enlarges the response with an unknown field, which the testee doesn't have to report back. */
      readonly paddingBytes?: number | undefined;
    }
  | {
      readonly fail: {
        readonly code: string;
        /** If omitted, the failure looks as if it came from a proxy or the network. */
        readonly detail?:
          | {
              readonly reason: string;
              readonly outcome?: 'NOT_APPLIED' | 'UNKNOWN' | undefined;
              readonly safeToRetry?: boolean | undefined;
              readonly retryAfterMs?: number | undefined;
            }
          | undefined;
      };
    };

interface Received {
  readonly method: string;
  readonly requestId: string;
  /** True if a write is flagged as a possible retry. */
  readonly retry: boolean;
  /** The number of earlier attempts that the gRPC library reports. */
  readonly attemptsBefore: number;
  /** The time since the previous request. */
  readonly afterMs: number;
}

type Call<Request> = Pick<ServerUnaryCall<Request, unknown>, 'request' | 'metadata'>;

const context = Buffer.from('made by the scripted node');
const unknownField = 1_000;
const report = { coordinator: 'scripted', topologyEpoch: 1 };

export class ScriptedNode {
  readonly port: number;
  readonly #server: Server;
  #replies: ScriptedReply[] = [];
  #received: Received[] = [];
  #lastMs = 0;

  private constructor(server: Server, port: number) {
    this.#server = server;
    this.port = port;
  }

  static async listen(
    credentials: ServerCredentials = ServerCredentials.createInsecure(),
  ): Promise<ScriptedNode> {
    const server = new Server();
    const port = await new Promise<number>((resolve, reject) =>
      server.bindAsync('127.0.0.1:0', credentials, (error, bound) =>
        error === null ? resolve(bound) : reject(error),
      ),
    );
    const node = new ScriptedNode(server, port);
    node.#serve();
    return node;
  }

  get address(): string {
    return `127.0.0.1:${this.port}`;
  }

  /** Sets the next responses, and clears the recorded requests. */
  follow(replies: readonly ScriptedReply[]): void {
    this.#replies = [...replies];
    this.#received = [];
    this.#lastMs = performance.now();
  }

  /** The requests received since the last call to `follow`. */
  get received(): readonly JsonObject[] {
    return this.#received.map((each) => ({ ...each }));
  }

  close(): void {
    this.#server.forceShutdown();
  }

  #serve(): void {
    const method = <Request, Response>(
      name: string,
      request: { decode(bytes: Uint8Array): Request },
      response: { encode(message: Response): { finish(): Uint8Array } },
    ): MethodDefinition<Request, Response> => ({
      path: `/kindred.v1.${name}`,
      requestStream: false,
      responseStream: false,
      requestDeserialize: (bytes) => request.decode(bytes),
      requestSerialize: () => Buffer.alloc(0),
      responseSerialize: (message) =>
        Buffer.concat([response.encode(message).finish(), paddingOf(message as Padded)]),
      responseDeserialize: () => {
        throw new Error('a server never decodes responses');
      },
    });
    const service = {
      get: method('KeyValueService/Get', GetRequest, GetResponse),
      put: method('KeyValueService/Put', PutRequest, PutResponse),
      delete: method('KeyValueService/Delete', DeleteRequest, DeleteResponse),
      getBucket: method('BucketService/GetBucket', GetBucketRequest, GetBucketResponse),
      createBucket: method('ClusterService/CreateBucket', CreateBucketRequest, CreateBucketResponse),
    };
    const dot = { replica: 1, epoch: 1, counter: 1 };
    const written = { context, dot, report, versionsHeld: 1 };
    const implementation: UntypedServiceImplementation = {
      get: (call: Call<GetRequest>, done: sendUnaryData<GetResponse>) =>
        this.#response('Get', call, GetResponse.fromPartial({ state: 3, context, report }), done),
      put: (call: Call<PutRequest>, done: sendUnaryData<PutResponse>) =>
        this.#response('Put', call, PutResponse.fromPartial(written), done),
      delete: (call: Call<DeleteRequest>, done: sendUnaryData<DeleteResponse>) =>
        this.#response('Delete', call, DeleteResponse.fromPartial(written), done),
      getBucket: (call: Call<GetBucketRequest>, done: sendUnaryData<GetBucketResponse>) =>
        this.#response('GetBucket', call, GetBucketResponse.fromPartial({ bucket: call.request }), done),
      createBucket: (call: Call<CreateBucketRequest>, done: sendUnaryData<CreateBucketResponse>) =>
        this.#response('CreateBucket', call, { mapNumber: 2 }, done),
    };
    this.#server.addService(service, implementation);
  }

  #response<T>(
    method: string,
    { request, metadata }: Call<GetRequest | PutRequest | DeleteRequest | GetBucketRequest>,
    response: T,
    done: sendUnaryData<T>,
  ): void {
    const options = 'options' in request ? request.options : undefined;
    const { requestId, retry } =
      options !== undefined && 'requestId' in options ? options : { requestId: [], retry: false };
    const nowMs = performance.now();
    this.#received.push({
      method,
      requestId: Buffer.from(requestId).toString('base64'),
      retry: retry ?? false,
      attemptsBefore: Number(metadata.get('grpc-previous-rpc-attempts')[0] ?? 0),
      afterMs: nowMs - this.#lastMs,
    });
    this.#lastMs = nowMs;
    const reply = this.#replies.shift() ?? { succeed: true };
    if ('succeed' in reply) {
      done(null, { ...response, paddingBytes: reply.paddingBytes });
      return;
    }
    const { code, detail } = reply.fail;
    const message = 'scripted failure';
    done(grpcStatusOf({ code: codeOf(code), message, detail: detail && detailOf(detail) }));
  }
}

interface Padded {
  readonly paddingBytes: number | undefined;
}

function paddingOf({ paddingBytes }: Padded): Uint8Array {
  if (paddingBytes === undefined) return new Uint8Array(0);
  return new BinaryWriter()
    .tag(unknownField, WireType.LengthDelimited)
    .bytes(new Uint8Array(paddingBytes))
    .finish();
}

function codeOf(name: string): Code {
  const code = Code[name as keyof typeof Code];
  if (code === undefined) throw new Error(`unknown gRPC status code ${name}`);
  return code;
}

function detailOf(
  detail: NonNullable<Extract<ScriptedReply, { fail: unknown }>['fail']['detail']>,
): ErrorDetail {
  const reason = ErrorReason[`ERROR_REASON_${detail.reason}` as keyof typeof ErrorReason];
  if (reason === undefined) throw new Error(`unknown error reason ${detail.reason}`);
  const outcome = detail.outcome ?? 'UNSPECIFIED';
  return ErrorDetail.fromPartial({
    reason,
    writeOutcome: WriteOutcome[`WRITE_OUTCOME_${outcome}`],
    safeToRetry: detail.safeToRetry ?? true,
    retryAfter: detail.retryAfterMs === undefined ? undefined : durationOfMs(detail.retryAfterMs),
  });
}
