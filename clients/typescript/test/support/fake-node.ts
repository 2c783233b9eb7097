/** A scripted server that uses the client's own message types, and some responses for it. */

import type { CallContext } from 'nice-grpc';
import { TcpProxy } from '../../../../src/dev/wan.ts';
import { WanLink } from '../../../../src/dev/wan-link.ts';
import { ScriptedServer } from '../../../../test/support/grpc/scripted-server.ts';
import { freePortBase } from '../../../../tools/free-ports.ts';
import {
  type GetHistoryRequest,
  type GetHistoryResponse,
  HistoryServiceDefinition,
  type RevertRangeRequest,
  type RevertRangeResponse,
} from '../../src/gen/kindred/v1/history.ts';
import {
  type BatchGetRequest,
  type BatchGetResponse,
  type BatchWriteRequest,
  type BatchWriteResponse,
  type GetRequest,
  GetResponse,
  GetResponse_State,
  KeyValueServiceDefinition,
  type PipelineRequest,
  type PipelineResponse,
  type PutRequest,
  PutResponse,
  type ScanRequest,
  type ScanResponse,
  type TouchRequest,
  type TouchResponse,
  type TransactRequest,
  type TransactResponse,
  type UpdateRequest,
  type UpdateResponse,
} from '../../src/gen/kindred/v1/kv.ts';
import { OperationServiceDefinition, type StartDeleteResponse } from '../../src/gen/kindred/v1/operation.ts';
import {
  type GetPlacementResponse,
  type GetTopologyResponse,
  TopologyServiceDefinition,
  type WatchTopologyResponse,
} from '../../src/gen/kindred/v1/topology.ts';
import { Dot, ReadReport, Version, WriteReport } from '../../src/gen/kindred/v1/types.ts';
import {
  type WatchRequest,
  type WatchResponse,
  WatchServiceDefinition,
} from '../../src/gen/kindred/v1/watch.ts';

const services = [
  KeyValueServiceDefinition,
  WatchServiceDefinition,
  HistoryServiceDefinition,
  OperationServiceDefinition,
  TopologyServiceDefinition,
];

/** The handlers of a fake node. Omitted methods return UNIMPLEMENTED. */
export interface Behavior {
  readonly get?: (request: GetRequest, context: CallContext) => Promise<GetResponse> | GetResponse;
  readonly put?: (request: PutRequest, context: CallContext) => Promise<PutResponse> | PutResponse;
  readonly touch?: (request: TouchRequest, context: CallContext) => TouchResponse;
  readonly transact?: (request: TransactRequest) => TransactResponse;
  readonly update?: (
    request: UpdateRequest,
    context: CallContext,
  ) => Promise<UpdateResponse> | UpdateResponse;
  readonly batchGet?: (request: BatchGetRequest, context: CallContext) => AsyncIterable<BatchGetResponse>;
  readonly batchWrite?: (
    request: BatchWriteRequest,
    context: CallContext,
  ) => AsyncIterable<BatchWriteResponse>;
  readonly pipeline?: (
    requests: AsyncIterable<PipelineRequest>,
    context: CallContext,
  ) => AsyncIterable<PipelineResponse>;
  readonly scan?: (request: ScanRequest, context: CallContext) => AsyncIterable<ScanResponse>;
  readonly watch?: (request: WatchRequest, context: CallContext) => AsyncIterable<WatchResponse>;
  readonly getHistory?: (request: GetHistoryRequest) => GetHistoryResponse;
  readonly revertRange?: (
    request: RevertRangeRequest,
    context: CallContext,
  ) => AsyncIterable<RevertRangeResponse>;
  readonly startDelete?: () => Promise<StartDeleteResponse>;
  readonly getTopology?: () => Promise<GetTopologyResponse>;
  readonly getPlacement?: () => Promise<GetPlacementResponse>;
  readonly watchTopology?: () => AsyncIterable<WatchTopologyResponse>;
}

/** A running fake node. All its connections go through a proxy, so that a test can cut them. */
export class FakeNode extends TcpProxy {
  address = '';
  readonly #server: ScriptedServer;
  readonly #responses: WanLink;

  private constructor(server: ScriptedServer, responses: WanLink = new WanLink()) {
    super(server.port, new WanLink(), responses);
    this.#responses = responses;
    this.#server = server;
  }

  static async start(behavior: Behavior): Promise<FakeNode> {
    const server = new ScriptedServer(services, behavior);
    await server.listen();
    const node = new FakeNode(server);
    // With port 0, the node could get the port of an earlier test's node, whose client may still be retrying a call.
    node.address = `127.0.0.1:${await node.listen(await freePortBase(1))}`;
    return node;
  }

  /** The number of open sockets. Each connection has two. */
  get sockets(): number {
    return this.openSockets.size;
  }

  /** Stops responding, even to probes, but keeps the connections open. */
  freeze(): void {
    this.#responses.cut();
  }

  /** Breaks all connections. New ones are accepted. */
  cut(): void {
    for (const socket of this.openSockets) socket.resetAndDestroy();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.server.close();
    this.cut();
    this.#server.close();
  }
}

/** Returns a get response with this value. */
export function found(text: string): GetResponse {
  return GetResponse.fromPartial({
    state: GetResponse_State.STATE_FOUND,
    versions: [
      Version.fromPartial({ body: { $case: 'value', value: { data: Buffer.from(text) } }, dot: someDot }),
    ],
    context: Buffer.from(`context of ${text}`),
    report: ReadReport.fromPartial({}),
  });
}

/** Returns a successful put response. */
export function stored(): PutResponse {
  return PutResponse.fromPartial({
    context: Buffer.from('context'),
    dot: someDot,
    versionsHeld: 1,
    report: WriteReport.fromPartial({}),
  });
}

const someDot = Dot.fromPartial({ replica: 1, epoch: 1, counter: 1 });
