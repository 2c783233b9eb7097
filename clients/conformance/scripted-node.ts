/**
 * A fake server that responds to operations on keys and buckets from a script, and records the requests. It simulates
 * conditions that are hard to produce on real nodes, such as a full disk, overload or a series of failures.
 */

import { type BinaryWriter, WireType } from '@bufbuild/protobuf/wire';
import type { ServerCredentials } from '@grpc/grpc-js';
import { type CallContext, Status as Code } from 'nice-grpc';
import { BucketServiceDefinition, type GetBucketRequest } from '../../src/gen/kindred/v1/bucket.ts';
import { ClusterServiceDefinition } from '../../src/gen/kindred/v1/cluster.ts';
import {
  type GetRequest,
  GetResponse,
  GetResponse_State,
  KeyValueServiceDefinition,
  type PipelineRequest,
  type PutRequest,
  type ScanRequest,
  type TransactRequest,
} from '../../src/gen/kindred/v1/kv.ts';
import { LongRunning_State, OperationServiceDefinition } from '../../src/gen/kindred/v1/operation.ts';
import {
  type PlacementNode,
  ProbeServiceDefinition,
  TopologyServiceDefinition,
} from '../../src/gen/kindred/v1/topology.ts';
import {
  ConsistencyLevel,
  ErrorDetail,
  ErrorReason,
  WriteOptions,
  WriteOutcome,
} from '../../src/gen/kindred/v1/types.ts';
import { type WatchRequest, WatchServiceDefinition } from '../../src/gen/kindred/v1/watch.ts';
import { clusterHeader } from '../../src/grpc-server/incoming-call.ts';
import { durationOfMs } from '../../src/grpc-server/protobuf-time.ts';
import { reject, ScriptedServer } from '../../test/support/grpc/scripted-server.ts';
import { frozenPipeline, frozenScan, frozenWatch } from './frozen-streams.ts';
import { HeldPuts, pipelineOfPuts } from './held-puts.ts';
import type { JsonObject } from './template.ts';

/** One scripted response. Requests after the end of the script succeed. */
export type ScriptedReply =
  | {
      readonly succeed: true;
      /** Enlarges a get response with an unknown field, which the testee doesn't have to report back. */
      readonly paddingBytes?: number | undefined;
      /** Makes a get respond as it does for a new key of a linearizable bucket, and a put as if its condition were false. */
      readonly isLinearizable?: boolean | undefined;
      /** Makes a get return two empty JSON arrays as siblings, and a put report that it has created a sibling. */
      readonly hasSiblings?: boolean | undefined;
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
              readonly field?: string | undefined;
              readonly remedy?: string | undefined;
              readonly retryAfterMs?: number | undefined;
            }
          | undefined;
      };
    };

/** What the node serves in addition to its scripted responses. See `ScriptStep`. */
interface Features {
  readonly hasClock?: boolean | undefined;
  readonly clockOffsetMicros?: number | undefined;
  readonly cluster?: string | undefined;
  readonly freezes?: boolean | undefined;
  readonly holds?: number | undefined;
  readonly interrupts?: boolean | undefined;
  readonly leads?: true | undefined;
  readonly members?: readonly PlacementNode[] | undefined;
}

interface Received {
  readonly method: string;
  readonly requestId: string;
  /** True if the previous request had the same ID. */
  readonly isSameId: boolean;
  /** True if a write is flagged as a possible retry. */
  readonly retry: boolean;
  /** True if a write has an explicit `retry: false`. */
  readonly isFirst: boolean;
  readonly isGenerated: boolean;
  readonly hasStartBy: boolean;
  readonly hasStartAfter: boolean;
  /** True if the request arrived before its `start_after_micros`. */
  readonly isEarly: boolean;
  /** The number of earlier attempts that the gRPC library reports. */
  readonly attemptsBefore: number;
  /** The UID of the cluster that the call names. */
  readonly cluster: string;
  /** True if the request arrived while the node was holding back its responses. */
  readonly isHeld: boolean;
  /** The time since the previous request. */
  readonly afterMs: number;
}

type Request = GetRequest | PutRequest | TransactRequest | GetBucketRequest | WatchRequest;

const context = Buffer.from('made by the scripted node');
const unknownField = 1_000;
const report = { coordinator: 'scripted', topologyEpoch: 1 };

const written = { context, dot: { replica: 1, epoch: 1, counter: 1 }, report, versionsHeld: 1 };
const linearizable = {
  applied: false,
  revision: 0,
  report: { ...report, achieved: ConsistencyLevel.CONSISTENCY_LEVEL_LINEARIZABLE },
};
const withSiblings = {
  state: GetResponse_State.STATE_CONFLICT,
  versionsHeld: 2,
  versions: [2, 3].map((replica) => ({
    body: { $case: 'value', value: { data: Buffer.from('[]') } },
    dot: { replica, epoch: 1, counter: 1 },
    clock: {},
    writtenAt: { seconds: 1 },
  })),
};

/** Encodes a get response with the padding that the script asks for. */
const responseType = {
  decode: GetResponse.decode,
  encode({ paddingBytes, ...response }: GetResponse & { readonly paddingBytes?: number }): BinaryWriter {
    const writer = GetResponse.encode(GetResponse.create(response));
    if (paddingBytes === undefined) return writer;
    return writer.tag(unknownField, WireType.LengthDelimited).bytes(new Uint8Array(paddingBytes));
  },
};
const { methods } = KeyValueServiceDefinition;
const services = [
  { ...KeyValueServiceDefinition, methods: { ...methods, get: { ...methods.get, responseType } } },
  BucketServiceDefinition,
  ClusterServiceDefinition,
  OperationServiceDefinition,
  ProbeServiceDefinition,
  TopologyServiceDefinition,
  WatchServiceDefinition,
];

export class ScriptedNode {
  readonly #server = new ScriptedServer(services, {
    get: this.#handler('Get', () => ({ state: 3, context, report })),
    put: (request: PutRequest, call: CallContext) => this.#put('Put', request, call),
    delete: this.#handler('Delete', () => written),
    touch: this.#handler('Touch', () => ({ applied: true, context, report })),
    update: this.#handler('Update', () => ({ context, report, value: {} })),
    transact: this.#handler('Transact', () => ({ applied: true })),
    probe: (_: unknown, call: CallContext): object => {
      const { cluster, hasClock, clockOffsetMicros = 0 } = this.#features;
      if (cluster !== undefined) call.trailer.set(clusterHeader, cluster);
      return hasClock ? { clockMicros: Math.floor(performance.now() * 1000 + clockOffsetMicros) } : {};
    },
    getPlacement: (_: unknown, call: CallContext): object => {
      const nodes = this.#features.members ?? reject(call, Code.UNIMPLEMENTED, 'unknown method', undefined);
      return {
        topologyEpoch: 1,
        hash: 'xxh64',
        replication: nodes.length,
        nodes,
        homes: [...nodes.keys()],
        firstLeads: this.#features.leads !== undefined,
      };
    },
    getBucket: this.#handler('GetBucket', (bucket) => ({ bucket })),
    createBucket: this.#handler('CreateBucket', () => ({ mapNumber: 2 })),
    startDelete: this.#handler('StartDelete', () => ({
      operation: { state: LongRunning_State.STATE_DONE, counters: { keys_deleted: 2, keys_skipped: 1 } },
    })),
    watch: (request: WatchRequest, call: CallContext) =>
      this.#features.interrupts
        ? this.#interruptedWatch(request, call)
        : this.#stream(frozenWatch)(request, call),
    scan: this.#stream((request: ScanRequest, call) => {
      this.#nextReply(call);
      return frozenScan(request, call);
    }),
    pipeline: (requests: AsyncIterable<PipelineRequest>, call: CallContext) => {
      if (this.#held) return pipelineOfPuts(requests, (put) => this.#put('Pipeline', put, call));
      return this.#features.leads
        ? this.#transactions(requests, call)
        : this.#stream(frozenPipeline)(requests, call);
    },
  });
  #replies: ScriptedReply[] = [];
  #received: Received[] = [];
  #lastMs = 0;
  #features: Features = {};
  #held: HeldPuts | undefined;

  static async listen(credentials?: ServerCredentials): Promise<ScriptedNode> {
    const node = new ScriptedNode();
    await node.#server.listen(credentials);
    return node;
  }

  get address(): string {
    return this.#server.address;
  }

  get port(): number {
    return this.#server.port;
  }

  /** Sets the next responses, and clears the recorded requests. */
  follow(replies: readonly ScriptedReply[], features: Features = {}): void {
    this.#features = features;
    this.#held = features.holds === undefined ? undefined : new HeldPuts(features.holds);
    this.#replies = [...replies];
    this.#received = [];
    this.#lastMs = performance.now();
  }

  /** The requests received since the last call to `follow`. */
  get received(): readonly JsonObject[] {
    return this.#received.map((each) => ({ ...each }));
  }

  close(): void {
    this.#server.close();
  }

  #handler(
    method: string,
    respond: (request: Request) => object,
  ): (request: Request, call: CallContext) => object {
    return (request, call) => {
      this.#requireOwnCluster(call);
      this.#record(method, request, call);
      const { paddingBytes, isLinearizable, hasSiblings } = this.#nextReply(call);
      const changes = { ...(isLinearizable && linearizable), ...(hasSiblings && withSiblings) };
      return { ...respond(request), ...changes, paddingBytes };
    };
  }

  async #put(method: string, request: PutRequest, call: CallContext): Promise<object> {
    const response = this.#handler(method, () => written)(request, call);
    await this.#held?.hold();
    return response;
  }

  #requireOwnCluster(call: CallContext): void {
    const { cluster } = this.#features;
    if (cluster === undefined || (call.metadata.get(clusterHeader) ?? cluster) === cluster) return;
    const detail = detailOf({ reason: 'NODE_DRAINING', outcome: 'NOT_APPLIED', field: clusterHeader });
    reject(call, Code.UNAVAILABLE, `the node belongs to cluster ${cluster}`, detail);
  }

  /** Rejects the call if the next reply is a failure. */
  #nextReply(call: CallContext): Extract<ScriptedReply, { succeed: true }> {
    const reply: ScriptedReply = this.#replies.shift() ?? { succeed: true };
    if ('succeed' in reply) return reply;
    const { code, detail } = reply.fail;
    return reject(call, codeOf(code), 'scripted failure', detail && detailOf(detail));
  }

  #stream<Input>(serve: (input: Input, call: CallContext) => AsyncIterable<object>): typeof serve {
    return (input, call) => {
      this.#requireOwnCluster(call);
      return this.#features.freezes
        ? serve(input, call)
        : reject(call, Code.UNIMPLEMENTED, 'unknown method', undefined);
    };
  }

  async *#interruptedWatch(request: WatchRequest, call: CallContext): AsyncGenerator<object> {
    this.#record('Watch', request, call);
    this.#nextReply(call);
    for await (const message of frozenWatch(request, call)) {
      yield message;
      if (request.resumeToken.length === 0) this.#nextReply(call);
    }
  }

  async *#transactions(requests: AsyncIterable<PipelineRequest>, call: CallContext): AsyncGenerator<object> {
    const result = { $case: 'transact', value: { applied: true } };
    for await (const { operations } of requests) {
      for (const { op } of operations) if (op?.$case === 'transact') this.#record('Pipeline', op.value, call);
      yield { results: operations.map(({ id }) => ({ id, result })) };
    }
  }

  #record(method: string, request: Request, { metadata }: CallContext): void {
    const options = 'options' in request ? request.options : undefined;
    const { requestId, requestIdGenerated, retry, startByMicros, startAfterMicros } =
      options !== undefined && 'requestId' in options ? options : WriteOptions.create();
    const nowMs = performance.now();
    const id = Buffer.from(requestId).toString('base64');
    this.#received.push({
      method,
      requestId: id,
      isSameId: id === this.#received.at(-1)?.requestId,
      retry: retry ?? false,
      isFirst: retry === false,
      isGenerated: requestIdGenerated ?? false,
      hasStartBy: startByMicros !== undefined,
      hasStartAfter: startAfterMicros !== undefined,
      isEarly: (startAfterMicros ?? 0) > nowMs * 1000 + (this.#features.clockOffsetMicros ?? 0),
      attemptsBefore: Number(metadata.get('grpc-previous-rpc-attempts') ?? 0),
      cluster: metadata.get(clusterHeader) ?? '',
      isHeld: this.#held?.isHolding === true,
      afterMs: nowMs - this.#lastMs,
    });
    this.#lastMs = nowMs;
  }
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
    field: detail.field ?? '',
    remedy: detail.remedy,
    safeToRetry: detail.safeToRetry ?? true,
    retryAfter: detail.retryAfterMs === undefined ? undefined : durationOfMs(detail.retryAfterMs),
  });
}
