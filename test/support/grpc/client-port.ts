/** A real client port with clients, backed by an in-memory coordination, for tests of the services and the gRPC server. */

import type { ChannelCredentials, ChannelOptions } from '@grpc/grpc-js';
import { type Channel, type Client, createChannel, createClientFactory, type Metadata } from 'nice-grpc';
import { bucketService } from '../../../src/admin/bucket-service.ts';
import { type DiagnosticDependencies, diagnosticService } from '../../../src/admin/diagnostic-service.ts';
import { type TopologyDependencies, topologyService } from '../../../src/admin/topology-service.ts';
import type { ContextTokens } from '../../../src/core/causality/record-codec.ts';
import type { Bucket } from '../../../src/core/layout/bucket.ts';
import type { Env } from '../../../src/env/env.ts';
import { systemEnv } from '../../../src/env/system-env.ts';
import { descriptors } from '../../../src/gen/descriptors.ts';
import { AccessServiceDefinition } from '../../../src/gen/kindred/v1/access.ts';
import { BucketServiceDefinition } from '../../../src/gen/kindred/v1/bucket.ts';
import { ClusterServiceDefinition } from '../../../src/gen/kindred/v1/cluster.ts';
import { DiagnosticServiceDefinition, MemberHealth } from '../../../src/gen/kindred/v1/diagnostic.ts';
import { ExportServiceDefinition } from '../../../src/gen/kindred/v1/export.ts';
import { KeyValueServiceDefinition } from '../../../src/gen/kindred/v1/kv.ts';
import { OperationServiceDefinition } from '../../../src/gen/kindred/v1/operation.ts';
import { TopologyServiceDefinition } from '../../../src/gen/kindred/v1/topology.ts';
import type { ErrorDetail } from '../../../src/gen/kindred/v1/types.ts';
import type { CallerAccess } from '../../../src/grpc-server/caller-access.ts';
import { detailsTrailer, errorDetailOf } from '../../../src/grpc-server/error-detail.ts';
import { type ClientServer, type ServerOptions, startServer } from '../../../src/grpc-server/server.ts';
import type { Call, Service } from '../../../src/grpc-server/service.ts';
import type { OperationDependencies } from '../../../src/key-value/operation.ts';
import type { KeyOperations } from '../../../src/linearizable/key-operation.ts';
import type { KeyValueService } from '../../../src/node/key-value-service.ts';
import type { Tracer } from '../../../src/observe/tracing/span.ts';
import type { Gate } from '../../../src/tls/gate.ts';
import type { MemoryCoordination } from '../services/memory-coordination.ts';
import { memoryKeyValue } from '../services/memory-key-value.ts';
import { bucketOf, type WiredNode } from '../services/wired-node.ts';
import { requestLimits } from './request-limits.ts';

export const testBucket: Bucket = bucketOf('default', 3);

export interface ClientPortOptions extends Partial<ServerOptions> {
  readonly identity?: number;
  readonly clusterUid?: () => string | undefined;
  readonly isReady?: () => boolean;
  readonly requestsInFlightMax?: number;
  readonly bytesInFlightMax?: number;
  readonly pipelineOperationsMax?: number;
  readonly buckets?: readonly Bucket[];
  readonly gate?: Gate;
  readonly access?: CallerAccess;
  readonly tracer?: Tracer;
  /** Enables linearizable buckets. */
  readonly keyOperations?: KeyOperations;
  readonly audit?: OperationDependencies['audit'];
  readonly services?: readonly Service[];
  /** Defaults to the real environment. */
  readonly env?: Env;
  /** Called before the handler of every key-value call. */
  readonly onCall?: (call: Call) => void;
}

/** A one-line summary of a request that the metrics recorded. */
export type Observed = string;

export interface ClientPort {
  readonly server: ClientServer;
  readonly address: string;
  readonly coordination: MemoryCoordination;
  readonly keyValue: KeyValueService;
  readonly transactions: WiredNode['transactions'];
  readonly observed: Observed[];
  readonly incidents: unknown[];
  readonly tokens: ContextTokens;
  /** Marks these nodes as failed and the rest as up. Initially, n3 is failed. */
  see(failed: readonly string[]): void;
  /** The number of listeners for liveness changes. */
  readonly viewListeners: number;
  stop(): Promise<void>;
}

export async function startClientPort(options: ClientPortOptions = {}): Promise<ClientPort> {
  // By default, no call expires or is shed, however slow the machine is.
  const deadlines = {
    requestMs: options.requestMs ?? 100_000,
    requestMsMax: options.requestMsMax ?? 200_000,
    deadlineMarginMs: options.deadlineMarginMs ?? 20,
  };
  const {
    requestsInFlightMax = 4096,
    bytesInFlightMax = 256 * 2 ** 20,
    pipelineOperationsMax = 4096,
  } = options;
  const buckets = new Map([testBucket, ...(options.buckets ?? [])].map((bucket) => [bucket.name, bucket]));
  const node = await memoryKeyValue(
    { env: options.env ?? systemEnv(), buckets: [...buckets.values()], settings: { 'cluster.id': 'test' } },
    { ...options, limits: { ...deadlines, requestsInFlightMax, bytesInFlightMax, pipelineOperationsMax } },
  );
  const { env, admission, coordination, keyValue, incidents, tokens, reportIncident } = node;
  const observed: Observed[] = [];
  node.metrics.requestEnded = (...request) => void observed.push(request.slice(0, 5).join(' ').trim());
  const seen = { failed: new Set(['n3']), listeners: new Set<() => void>() };
  const topology = topologyDependencies(node, seen);
  const diagnostic: DiagnosticDependencies = {
    ...node,
    topology,
    snapshot: () => ({
      gauges: { requests_in_flight: admission.requests },
      alarms: [{ summary: 'n3 is failed', problem: 'n3 has failed.', remedy: 'Start n3.' }],
    }),
    health: { memberIds: () => [], of: async (nodeId) => MemberHealth.create({ nodeId }) },
    replicaIdOf: (id: string) => Number(id.slice(1)),
    sampledStore: { partitions: () => [], entries: async function* () {}, bucketOf: () => undefined },
  };
  const server = await startServer(
    {
      env,
      admission,
      services: [
        options.onCall === undefined ? keyValue.service : overheard(keyValue.service, options.onCall),
        bucketService(buckets),
        topologyService(topology, requestLimits),
        diagnosticService(diagnostic, requestLimits),
        ...(options.services ?? []),
      ],
      descriptors,
      identity: options.identity,
      clusterUid: options.clusterUid,
      isReady: options.isReady,
      gate: options.gate,
      access: options.access,
      tracer: options.tracer,
      reportIncident,
      rejected: (method, code, reason) => observed.push(`${method} rejected ${code} ${reason}`),
    },
    {
      host: '127.0.0.1',
      port: 0,
      messageBytesMax: 5 * 1024 * 1024,
      headerBytesMax: 8192,
      queueMsMax: 100_000,
      streamsPerConnectionMax: 256,
      connectionsMax: 100,
      connectionIdleMs: 300_000,
      connectionAgeMs: 3_600_000,
      http2: 'own',
      ...options,
      ...deadlines,
    },
  );
  return {
    server,
    address: `127.0.0.1:${server.port}`,
    coordination,
    keyValue,
    transactions: node.transactions,
    observed,
    incidents,
    tokens,
    see(failed) {
      seen.failed = new Set(failed);
      for (const listener of seen.listeners) listener();
    },
    get viewListeners() {
      return seen.listeners.size;
    },
    async stop() {
      await server.close();
    },
  };
}

function overheard(service: Service, onCall: (call: Call) => void): Service {
  const handlers = Object.entries(service.handlers).map(([name, handle]) => [
    name,
    (...args: unknown[]) => {
      onCall(args.at(-1) as Call);
      return handle(...args);
    },
  ]);
  return { ...service, handlers: Object.fromEntries(handlers) };
}

function topologyDependencies(
  { env, layout }: WiredNode,
  seen: { readonly failed: ReadonlySet<string>; readonly listeners: Set<() => void> },
): TopologyDependencies {
  return {
    clusterId: 'test',
    layout,
    viewOf: (node) => {
      const failed = seen.failed.has(node);
      return {
        state: failed ? 'failed' : 'up',
        reason: failed ? 'both channels are broken (reset), and n2 does not reach it either' : '',
        phi: failed ? 12.5 : 0,
        lastHeartbeatAgoMs: failed ? 4_200 : undefined,
        incarnation: node === 'n2' ? 3 : 0,
        clockAheadMs: node === 'n2' ? -1500 : undefined,
        softwareVersion: '0.9.0',
        upSinceMicros: failed ? undefined : 1_700_000_000_000_000,
      };
    },
    onViewChange(listener) {
      seen.listeners.add(listener);
      return () => seen.listeners.delete(listener);
    },
    timers: env.timers,
    addressesOf: (node) => ({ client: `${node}:7400`, peer: `${node}:7500` }),
  };
}

export interface Clients {
  readonly channel: Channel;
  readonly keyValue: Client<KeyValueServiceDefinition>;
  readonly buckets: Client<BucketServiceDefinition>;
  readonly topology: Client<TopologyServiceDefinition>;
  readonly diagnostic: Client<DiagnosticServiceDefinition>;
  readonly operation: Client<OperationServiceDefinition>;
  readonly cluster: Client<ClusterServiceDefinition>;
  readonly access: Client<AccessServiceDefinition>;
  readonly exports: Client<ExportServiceDefinition>;
}

/** Creates clients that share one channel, and therefore one connection. */
export function clientsOf(
  address: string,
  options: ChannelOptions = {},
  credentials?: ChannelCredentials,
): Clients {
  const channel = createChannel(address, credentials, {
    'grpc.max_receive_message_length': -1,
    'grpc.max_send_message_length': -1,
    'grpc.use_local_subchannel_pool': 1,
    ...options,
  });
  const factory = createClientFactory();
  return {
    channel,
    keyValue: factory.create(KeyValueServiceDefinition, channel),
    buckets: factory.create(BucketServiceDefinition, channel),
    topology: factory.create(TopologyServiceDefinition, channel),
    diagnostic: factory.create(DiagnosticServiceDefinition, channel),
    operation: factory.create(OperationServiceDefinition, channel),
    cluster: factory.create(ClusterServiceDefinition, channel),
    access: factory.create(AccessServiceDefinition, channel),
    exports: factory.create(ExportServiceDefinition, channel),
  };
}

export interface ClientFailure {
  readonly code: number;
  readonly details: string;
  readonly detail: ErrorDetail | undefined;
  readonly pushback: string | undefined;
}

/** Makes a call that must fail, and returns the failure. `call` must forward the options that it receives. */
export async function failureOf(
  call: (options: { onTrailer: (trailer: Metadata) => void }) => Promise<unknown>,
): Promise<ClientFailure> {
  let trailer: Metadata | undefined;
  let result: unknown;
  try {
    result = await call({
      onTrailer(received) {
        trailer = received;
      },
    });
  } catch (error) {
    if (!(error instanceof Error) || !('code' in error) || !('details' in error)) throw error;
    return {
      code: Number(error.code),
      details: String(error.details),
      detail: errorDetailOf(trailer?.get(detailsTrailer) as Uint8Array | undefined),
      pushback: trailer?.get('grpc-retry-pushback-ms') as string | undefined,
    };
  }
  throw new Error(`expected the call to fail, but it returned ${JSON.stringify(result)}`);
}
