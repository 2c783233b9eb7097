/** A scripted server that uses the client's own message types, and some responses for it. */

import { connect, createServer as createTcpServer, type Socket, type Server as TcpServer } from 'node:net';
import type { CallContext } from 'nice-grpc';
import { ScriptedServer } from '../../../../test/support/grpc/scripted-server.ts';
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
  OperationServiceDefinition,
  TopologyServiceDefinition,
];

/** The handlers of a fake node. Omitted methods return UNIMPLEMENTED. */
export interface Behavior {
  readonly get?: (request: GetRequest, context: CallContext) => Promise<GetResponse> | GetResponse;
  readonly put?: (request: PutRequest, context: CallContext) => Promise<PutResponse> | PutResponse;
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
  readonly startDelete?: () => Promise<StartDeleteResponse>;
  readonly getTopology?: () => Promise<GetTopologyResponse>;
  readonly getPlacement?: () => Promise<GetPlacementResponse>;
  readonly watchTopology?: () => AsyncIterable<WatchTopologyResponse>;
}

/** A running fake node. All its connections go through a relay, so that a test can cut them. */
export class FakeNode {
  readonly address: string;
  readonly #server: ScriptedServer;
  readonly #relay: TcpServer;
  readonly #sockets: ReadonlySet<Socket>;

  private constructor(
    address: string,
    server: ScriptedServer,
    relay: TcpServer,
    sockets: ReadonlySet<Socket>,
  ) {
    this.address = address;
    this.#server = server;
    this.#relay = relay;
    this.#sockets = sockets;
  }

  static async start(behavior: Behavior): Promise<FakeNode> {
    const server = new ScriptedServer(services, behavior);
    await server.listen();
    const sockets = new Set<Socket>();
    const relay = createTcpServer((socket) => {
      const onward = connect(server.port, '127.0.0.1');
      for (const [one, other] of [
        [socket, onward],
        [onward, socket],
      ] as const) {
        sockets.add(one);
        one.pipe(other);
        one.on('error', () => other.destroy());
        one.on('close', () => {
          sockets.delete(one);
          other.destroy();
        });
      }
    });
    await new Promise<void>((resolve) => relay.listen(0, '127.0.0.1', resolve));
    const address = relay.address();
    if (address === null || typeof address === 'string') throw new Error('the relay has no port');
    return new FakeNode(`127.0.0.1:${address.port}`, server, relay, sockets);
  }

  /** The number of open sockets. Each connection has two. */
  get sockets(): number {
    return this.#sockets.size;
  }

  /** Breaks all connections. New ones are accepted. */
  cut(): void {
    for (const socket of this.#sockets) socket.resetAndDestroy();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#relay.close();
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
