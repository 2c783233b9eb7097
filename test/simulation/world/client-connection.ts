/**
 * A `ClientTransport` over the simulated network that behaves like a gRPC library. Messages are delayed or lost in partitions,
 * calls fail when the node dies, and the client enforces its deadline.
 */

import type { StatusObject } from '@grpc/grpc-js';
import { ChangeAccessRequest, ChangeAccessResponse } from '../../../src/gen/kindred/v1/access.ts';
import {
  AbortChangeRequest,
  AbortChangeResponse,
  ApplyChangeRequest,
  ApplyChangeResponse,
  CreateBucketRequest,
  CreateBucketResponse,
  DeleteBucketRequest,
  DeleteBucketResponse,
  GetClusterStatusRequest,
  GetClusterStatusResponse,
  PlanChangeRequest,
  PlanChangeResponse,
  UpdateBucketRequest,
  UpdateBucketResponse,
} from '../../../src/gen/kindred/v1/cluster.ts';
import {
  ExportRequest,
  ExportResponse,
  ImportRequest,
  ImportResponse,
} from '../../../src/gen/kindred/v1/export.ts';
import {
  GetHistoryRequest,
  GetHistoryResponse,
  RevertRangeRequest,
  RevertRangeResponse,
  RevertRequest,
  RevertResponse,
} from '../../../src/gen/kindred/v1/history.ts';
import {
  BatchGetRequest,
  BatchGetResponse,
  BatchWriteRequest,
  BatchWriteResponse,
  DeleteRequest,
  DeleteResponse,
  GetRequest,
  GetResponse,
  GetWriteOutcomeRequest,
  GetWriteOutcomeResponse,
  type Operation,
  type OperationResult,
  PipelineRequest,
  PipelineResponse,
  PutRequest,
  PutResponse,
  ScanRequest,
  ScanResponse,
  TouchRequest,
  TouchResponse,
  TransactGetRequest,
  TransactGetResponse,
  TransactRequest,
  TransactResponse,
  UpdateRequest,
  UpdateResponse,
} from '../../../src/gen/kindred/v1/kv.ts';
import {
  GetOperationRequest,
  GetOperationResponse,
  StartBarrierRequest,
  StartBarrierResponse,
  StartDeleteRequest,
  StartDeleteResponse,
} from '../../../src/gen/kindred/v1/operation.ts';
import {
  GetTopologyRequest,
  GetTopologyResponse,
  ProbeRequest,
  ProbeResponse,
} from '../../../src/gen/kindred/v1/topology.ts';
import { WatchRequest, WatchResponse } from '../../../src/gen/kindred/v1/watch.ts';
import { detailsTrailer, errorDetailOf } from '../../../src/grpc-server/error-detail.ts';
import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { CallOptions, CallResult, ClientTransport } from '../../workload/client-transport.ts';
import type { WatchOptions } from '../../workload/watcher.ts';
import type { EventOwner } from '../kernel/scheduler.ts';
import type { ServerCall, SimulatedClientPort } from './client-port.ts';
import { eventKind, type World } from './world.ts';

/** The network path between a client and a node. */
export interface ClientPath {
  readonly node: string;
  readonly region?: string | undefined;
  /** The current process's port, or `undefined` if nothing is listening. */
  readonly port: () => SimulatedClientPort | undefined;
  /** Returns the delay in microseconds, or `blocked`. */
  readonly delayTo: (bytes: number) => number | 'blocked';
  readonly delayFrom: (bytes: number) => number | 'blocked';
  /** Explains the last message's delay, for the trace. */
  readonly lateTo: (micros: number) => string;
  readonly lateFrom: (micros: number) => string;
}

export interface SimulatedClient {
  readonly name: string;
  readonly owner: EventOwner;
  /** The access token that the client sends with every call. */
  readonly token?: string | undefined;
}

interface MessageCodec<T> {
  encode(message: T): { finish(): Uint8Array };
  decode(bytes: Uint8Array): T;
}

/** A method definition, as generated in `src/gen`. */
export interface UnaryMethod {
  readonly name: string;
  readonly requestType: MessageCodec<unknown>;
  readonly responseType: MessageCodec<unknown>;
}

const service = '/kindred.v1.KeyValueService/';
const clusterService = '/kindred.v1.ClusterService/';
const operationService = '/kindred.v1.OperationService/';
const historyService = '/kindred.v1.HistoryService/';
const cancelled = 1;
const unavailable = 14;
const deadlineExceeded = 4;
/** How often the library transparently retries a call after a broken connection. It retries once and sets a header. */
const libraryRetryPercent = 25;
/** The client libraries probe the node of a watch, and leave it after at most this much silence. */
const silentMsMax = 4_000;
const probeMs = 250;

export class ClientConnection implements ClientTransport {
  readonly node: string;
  readonly region: string | undefined;
  readonly #world: World;
  readonly #path: ClientPath;
  readonly #client: string;
  readonly #token: string | undefined;
  readonly #owner: EventOwner;
  readonly #random: SeededRandom;

  constructor(world: World, path: ClientPath, client: SimulatedClient) {
    this.node = path.node;
    this.region = path.region;
    this.#world = world;
    this.#path = path;
    this.#client = client.name;
    this.#owner = client.owner;
    this.#token = client.token;
    this.#random = world.randomFor(`connection ${client.name} ${path.node}`);
  }

  get(request: GetRequest, options: CallOptions): Promise<CallResult<GetResponse>> {
    return this.#unary('Get', GetRequest, request, GetResponse, options);
  }

  put(request: PutRequest, options: CallOptions): Promise<CallResult<PutResponse>> {
    return this.#unary('Put', PutRequest, request, PutResponse, options);
  }

  delete(request: DeleteRequest, options: CallOptions): Promise<CallResult<DeleteResponse>> {
    return this.#unary('Delete', DeleteRequest, request, DeleteResponse, options);
  }

  touch(request: TouchRequest, options: CallOptions): Promise<CallResult<TouchResponse>> {
    return this.#unary('Touch', TouchRequest, request, TouchResponse, options);
  }

  update(request: UpdateRequest, options: CallOptions): Promise<CallResult<UpdateResponse>> {
    return this.#unary('Update', UpdateRequest, request, UpdateResponse, options);
  }

  transact(request: TransactRequest, options: CallOptions): Promise<CallResult<TransactResponse>> {
    return this.#unary('Transact', TransactRequest, request, TransactResponse, options);
  }

  transactGet(request: TransactGetRequest, options: CallOptions): Promise<CallResult<TransactGetResponse>> {
    return this.#unary('TransactGet', TransactGetRequest, request, TransactGetResponse, options);
  }

  writeOutcome(
    request: GetWriteOutcomeRequest,
    options: CallOptions,
  ): Promise<CallResult<GetWriteOutcomeResponse>> {
    return this.#unary('GetWriteOutcome', GetWriteOutcomeRequest, request, GetWriteOutcomeResponse, options);
  }

  batchGet(
    request: BatchGetRequest,
    options: CallOptions,
    onItem: (item: BatchGetResponse) => void,
  ): Promise<CallResult<undefined>> {
    const bytes = encode(BatchGetRequest, request);
    return this.#stream('BatchGet', bytes, [], options, (item) => onItem(BatchGetResponse.decode(item)));
  }

  batchWrite(
    request: BatchWriteRequest,
    options: CallOptions,
    onItem: (item: BatchWriteResponse) => void,
  ): Promise<CallResult<undefined>> {
    const bytes = encode(BatchWriteRequest, request);
    return this.#stream('BatchWrite', bytes, [], options, (item) => onItem(BatchWriteResponse.decode(item)));
  }

  pipeline(
    operations: readonly Operation[],
    options: CallOptions,
    onResult: (result: OperationResult) => void,
  ): Promise<CallResult<undefined>> {
    // Send a few operations per message, as a client does when its socket is busy.
    const messages: Buffer[] = [];
    for (let from = 0; from < operations.length; ) {
      const to = from + 1 + this.#random.below(4);
      messages.push(encode(PipelineRequest, { operations: operations.slice(from, to) }));
      from = to;
    }
    return this.#stream('Pipeline', Buffer.alloc(0), messages, options, (bytes) => {
      for (const result of PipelineResponse.decode(bytes).results) onResult(result);
    });
  }

  probe(options: CallOptions): Promise<CallResult<ProbeResponse>> {
    return this.#unary('/kindred.v1.ProbeService/Probe', ProbeRequest, {}, ProbeResponse, options);
  }

  // ---- watchers and scanners ----

  watch(
    request: WatchRequest,
    options: WatchOptions,
    onMessage: (message: WatchResponse) => void,
  ): Promise<CallResult<undefined>> {
    const bytes = encode(WatchRequest, request);
    const path = '/kindred.v1.WatchService/Watch';
    return this.#stream(path, bytes, [], options, (message) => onMessage(WatchResponse.decode(message)));
  }

  scan(
    request: ScanRequest,
    options: CallOptions,
    onMessage: (message: ScanResponse) => void,
  ): Promise<CallResult<undefined>> {
    const bytes = encode(ScanRequest, request);
    return this.#stream('Scan', bytes, [], options, (message) => onMessage(ScanResponse.decode(message)));
  }

  // ---- exporters ----

  export(
    request: ExportRequest,
    options: CallOptions,
    onMessage: (message: ExportResponse) => void,
  ): Promise<CallResult<undefined>> {
    const path = '/kindred.v1.ExportService/Export';
    const bytes = encode(ExportRequest, request);
    return this.#stream(path, bytes, [], options, (message) => onMessage(ExportResponse.decode(message)));
  }

  import(
    request: ImportRequest,
    options: CallOptions,
    onResponse: (response: ImportResponse) => void,
  ): Promise<CallResult<undefined>> {
    const path = '/kindred.v1.ExportService/Import';
    const parts = [encode(ImportRequest, request)];
    return this.#stream(path, Buffer.alloc(0), parts, options, (message) =>
      onResponse(ImportResponse.decode(message)),
    );
  }

  // ---- historians ----

  getHistory(request: GetHistoryRequest, options: CallOptions): Promise<CallResult<GetHistoryResponse>> {
    return this.#unary(
      `${historyService}GetHistory`,
      GetHistoryRequest,
      request,
      GetHistoryResponse,
      options,
    );
  }

  revert(request: RevertRequest, options: CallOptions): Promise<CallResult<RevertResponse>> {
    return this.#unary(`${historyService}Revert`, RevertRequest, request, RevertResponse, options);
  }

  revertRange(
    request: RevertRangeRequest,
    options: CallOptions,
    onMessage: (message: RevertRangeResponse) => void,
  ): Promise<CallResult<undefined>> {
    const bytes = encode(RevertRangeRequest, request);
    return this.#stream(`${historyService}RevertRange`, bytes, [], options, (message) =>
      onMessage(RevertRangeResponse.decode(message)),
    );
  }

  // ---- range deleters ----

  startDelete(request: StartDeleteRequest, options: CallOptions): Promise<CallResult<StartDeleteResponse>> {
    const path = `${operationService}StartDelete`;
    return this.#unary(path, StartDeleteRequest, request, StartDeleteResponse, options);
  }

  operation(request: GetOperationRequest, options: CallOptions): Promise<CallResult<GetOperationResponse>> {
    const path = `${operationService}GetOperation`;
    return this.#unary(path, GetOperationRequest, request, GetOperationResponse, options);
  }

  // ---- operators ----

  topology(options: CallOptions): Promise<CallResult<GetTopologyResponse>> {
    const path = '/kindred.v1.TopologyService/GetTopology';
    return this.#unary(path, GetTopologyRequest, GetTopologyRequest.create(), GetTopologyResponse, options);
  }

  startBarrier(
    request: StartBarrierRequest,
    options: CallOptions,
  ): Promise<CallResult<StartBarrierResponse>> {
    const path = `${operationService}StartBarrier`;
    return this.#unary(path, StartBarrierRequest, request, StartBarrierResponse, options);
  }

  planChange(request: PlanChangeRequest, options: CallOptions): Promise<CallResult<PlanChangeResponse>> {
    return this.#unary(
      `${clusterService}PlanChange`,
      PlanChangeRequest,
      request,
      PlanChangeResponse,
      options,
    );
  }

  applyChange(request: ApplyChangeRequest, options: CallOptions): Promise<CallResult<ApplyChangeResponse>> {
    return this.#unary(
      `${clusterService}ApplyChange`,
      ApplyChangeRequest,
      request,
      ApplyChangeResponse,
      options,
    );
  }

  abortChange(request: AbortChangeRequest, options: CallOptions): Promise<CallResult<AbortChangeResponse>> {
    return this.#unary(
      `${clusterService}AbortChange`,
      AbortChangeRequest,
      request,
      AbortChangeResponse,
      options,
    );
  }

  createBucket(
    request: CreateBucketRequest,
    options: CallOptions,
  ): Promise<CallResult<CreateBucketResponse>> {
    const path = `${clusterService}CreateBucket`;
    return this.#unary(path, CreateBucketRequest, request, CreateBucketResponse, options);
  }

  deleteBucket(
    request: DeleteBucketRequest,
    options: CallOptions,
  ): Promise<CallResult<DeleteBucketResponse>> {
    const path = `${clusterService}DeleteBucket`;
    return this.#unary(path, DeleteBucketRequest, request, DeleteBucketResponse, options);
  }

  updateBucket(
    request: UpdateBucketRequest,
    options: CallOptions,
  ): Promise<CallResult<UpdateBucketResponse>> {
    const path = `${clusterService}UpdateBucket`;
    return this.#unary(path, UpdateBucketRequest, request, UpdateBucketResponse, options);
  }

  changeAccess(
    request: ChangeAccessRequest,
    options: CallOptions,
  ): Promise<CallResult<ChangeAccessResponse>> {
    const path = '/kindred.v1.AccessService/ChangeAccess';
    return this.#unary(path, ChangeAccessRequest, request, ChangeAccessResponse, options);
  }

  clusterStatus(options: CallOptions): Promise<CallResult<GetClusterStatusResponse>> {
    const path = `${clusterService}GetClusterStatus`;
    return this.#unary(path, GetClusterStatusRequest, {}, GetClusterStatusResponse, options);
  }

  call(
    serviceName: string,
    method: UnaryMethod,
    request: unknown,
    options: CallOptions,
  ): Promise<CallResult<unknown>> {
    return this.#unary(
      `/${serviceName}/${method.name}`,
      method.requestType,
      request,
      method.responseType,
      options,
    );
  }

  // ---- client libraries ----

  get isListening(): boolean {
    return this.#path.port() !== undefined;
  }

  /** Sends an encoded request without transparent retries. */
  sendOnce(
    path: string,
    request: Buffer,
    options: CallOptions,
    onMessage: (bytes: Uint8Array) => void,
  ): Promise<CallResult<undefined>> {
    return this.#attempt(path, request, undefined, options, 0, onMessage);
  }

  async #unary<Q, A>(
    method: string,
    requestCodec: MessageCodec<Q>,
    request: Q,
    responseCodec: MessageCodec<A>,
    options: CallOptions,
  ): Promise<CallResult<A>> {
    let response: A | undefined;
    const bytes = encode(requestCodec, request);
    const result = await this.#stream(method, bytes, undefined, options, (message) => {
      response = responseCodec.decode(message);
    });
    if (result.kind === 'failed') return result;
    if (response === undefined) return failed(unavailable, 'the call ended without a response');
    return { kind: 'answered', response };
  }

  async #stream(
    method: string,
    request: Buffer,
    messages: readonly Buffer[] | undefined,
    options: WatchOptions,
    onMessage: (bytes: Uint8Array) => void,
  ): Promise<CallResult<undefined>> {
    const first = await this.#attempt(method, request, messages, options, 0, onMessage);
    const isBroken = first.kind === 'failed' && first.code === unavailable && first.detail === undefined;
    // Transparent retries apply only to calls with one message, and most libraries don't make them.
    if (!isBroken || messages !== undefined || !this.#random.percent(libraryRetryPercent)) return first;
    return this.#attempt(method, request, messages, options, 1, onMessage);
  }

  #attempt(
    method: string,
    request: Buffer,
    messages: readonly Buffer[] | undefined,
    { timeoutMs, sleep, isWanted }: WatchOptions,
    attempts: number,
    onMessage: (bytes: Uint8Array) => void,
  ): Promise<CallResult<undefined>> {
    const { scheduler, trace } = this.#world;
    return new Promise((resolve) => {
      let over = false;
      let call: ServerCall | undefined;
      let forget: () => unknown = () => {};
      const finish = (result: CallResult<undefined>): void => {
        if (over) return;
        over = true;
        scheduler.cancel(deadline);
        forget();
        trace?.add({
          atMicros: scheduler.nowMicros,
          kind: 'client',
          at: this.#client,
          peer: this.node,
          text:
            result.kind === 'answered'
              ? `${method} succeeded`
              : `${method} failed: ${result.code} ${result.message}`,
        });
        resolve(result);
      };
      const deadline = scheduler.at(
        scheduler.nowMicros + timeoutMs * 1000,
        this.#owner,
        eventKind.client,
        () => {
          finish(failed(deadlineExceeded, 'the client deadline expired'));
          // Send the cancellation to the node, unless the network is blocked.
          const delay = this.#path.delayTo(16);
          const server = call;
          const owner = this.#path.port()?.owner;
          if (server === undefined || owner === undefined || delay === 'blocked') return;
          scheduler.at(scheduler.nowMicros + delay, owner, eventKind.call, () => server.cancel());
        },
      );
      /** The arrival time of the last response, which keeps responses in order. */
      let lastArrival = 0;
      /** True once a message is lost. Later messages on a long-lived stream must not arrive either. */
      let isBroken = false;
      const toClient = (bytes: number, text: string, run: () => void): void => {
        const delay = isBroken ? 'blocked' : this.#path.delayFrom(bytes);
        isBroken = delay === 'blocked' && isLasting(method);
        const message = trace === undefined ? 0 : scheduler.nextNumber();
        trace?.add({
          atMicros: scheduler.nowMicros,
          kind: 'client',
          at: this.node,
          peer: this.#client,
          message,
          direction: delay === 'blocked' ? 'lost' : 'sent',
          text,
        });
        if (delay === 'blocked') return;
        const late = trace === undefined ? '' : this.#path.lateFrom(delay);
        lastArrival = Math.max(lastArrival, scheduler.nowMicros + delay);
        scheduler.at(lastArrival, this.#owner, eventKind.response, () => {
          trace?.add({
            atMicros: scheduler.nowMicros,
            kind: 'client',
            at: this.#client,
            peer: this.node,
            message,
            direction: 'arrived',
            text: `${text}${late}`,
          });
          run();
        });
      };
      const message = trace === undefined ? 0 : scheduler.nextNumber();
      const delay = this.#path.delayTo(request.length);
      trace?.add({
        atMicros: scheduler.nowMicros,
        kind: 'client',
        at: this.#client,
        peer: this.node,
        message,
        direction: delay === 'blocked' ? 'lost' : 'sent',
        text: `${method}${attempts > 0 ? ' (transparent retry)' : ''}`,
      });
      const sentMicros = scheduler.nowMicros;
      const target = this.#path.port();
      const probe = (silentMs: number): void => {
        if (over) return;
        if (silentMs < silentMsMax && isWanted?.() === true) {
          const isAlive = delay !== 'blocked' && !isBroken && target?.owner.state === 'running';
          scheduler.at(scheduler.nowMicros + probeMs * 1000, this.#owner, eventKind.client, () =>
            probe(isAlive ? 0 : silentMs + probeMs),
          );
          return;
        }
        finish(failed(cancelled, 'the client left the node'));
        // If the cancellation is lost, the node's keepalive ends the call instead.
        if (target !== undefined && delay !== 'blocked')
          scheduler.at(scheduler.nowMicros + delay, target.owner, eventKind.call, () => call?.cancel());
      };
      if (isWanted !== undefined) probe(0);
      if (delay === 'blocked') return;
      const late = trace === undefined ? '' : this.#path.lateTo(delay);
      const arrive = (port: SimulatedClientPort): void => {
        trace?.add({
          atMicros: scheduler.nowMicros,
          kind: 'client',
          at: this.node,
          peer: this.#client,
          message,
          direction: 'arrived',
          text: `${method}${late}`,
        });
        // The header carries the time that remained when the request was sent.
        const server = port.begin(
          method.startsWith('/') ? method : service + method,
          request,
          { timeoutMs, attempts, token: this.#token },
          {
            message: (bytes) => {
              scheduler.mix(bytes.length);
              toClient(bytes.length, `${method} response`, () => {
                if (!over) onMessage(bytes);
              });
            },
            ended: (status) => {
              const last =
                status === undefined
                  ? ({ kind: 'answered', response: undefined } as const)
                  : failedWith(status);
              if (status !== undefined) scheduler.mix(status.code);
              toClient(64, `${method} ${status === undefined ? 'ok' : `status ${status.code}`}`, () =>
                finish(last),
              );
            },
          },
        );
        call = server;
        if (sleep !== undefined) {
          server.sleep();
          scheduler.at(scheduler.nowMicros + sleep.forMs * 1000, port.owner, eventKind.call, () =>
            sleep.awoke(server.wake()),
          );
        }
        for (const each of messages ?? []) server.receive(each);
        if (messages !== undefined && messages.length > 0) server.receive(undefined);
        // grpc-js ends the call itself when the deadline has passed.
        scheduler.at(sentMicros + delay + timeoutMs * 1000, port.owner, eventKind.call, () =>
          server.cancel(),
        );
      };
      if (target === undefined) {
        scheduler.at(scheduler.nowMicros + 2 * delay, this.#owner, eventKind.response, () =>
          finish(failed(unavailable, 'connection refused')),
        );
        return;
      }
      scheduler.at(scheduler.nowMicros + delay, target.owner, eventKind.call, () => {
        // The port may have closed while the request was in flight.
        if (this.#path.port() === target) arrive(target);
        else toClient(64, 'connection refused', () => finish(failed(unavailable, 'connection refused')));
      });
      // The call fails if the target process dies.
      forget = target.onBreak(() => {
        const back = this.#path.delayFrom(64);
        if (back === 'blocked') return;
        scheduler.at(scheduler.nowMicros + back, this.#owner, eventKind.response, () =>
          finish(failed(unavailable, 'the connection broke')),
        );
      });
    });
  }
}

function isLasting(method: string): boolean {
  return ['/kindred.v1.WatchService/Watch', '/kindred.v1.ExportService/Export', 'Scan'].includes(method);
}

function encode<T>(codec: MessageCodec<T>, message: T): Buffer {
  const bytes = codec.encode(message).finish();
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

function failed(code: number, message: string): Extract<CallResult<never>, { kind: 'failed' }> {
  return { kind: 'failed', code, message, detail: undefined };
}

function failedWith(status: StatusObject): Extract<CallResult<never>, { kind: 'failed' }> {
  const trailer = status.metadata?.get(detailsTrailer)[0];
  return {
    kind: 'failed',
    code: status.code,
    message: status.details,
    detail: errorDetailOf(trailer as Uint8Array | undefined),
  };
}
