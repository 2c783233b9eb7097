/** A fake node for CLI tests that returns scripted responses and records its requests. */

import { PassThrough } from 'node:stream';
import { type CallContext, Status as Code, type Metadata } from 'nice-grpc';
import { afterAll, beforeAll, beforeEach } from 'vitest';
import { runKindred } from '../../../src/cli/program.ts';
import {
  Bucket,
  BucketServiceDefinition,
  type BucketServiceImplementation,
  ConflictPolicy,
} from '../../../src/gen/kindred/v1/bucket.ts';
import {
  DiagnosticServiceDefinition,
  type DiagnosticServiceImplementation,
  InspectKeyResponse,
} from '../../../src/gen/kindred/v1/diagnostic.ts';
import {
  type DeleteRequest,
  type GetRequest,
  GetResponse,
  GetResponse_State,
  KeyValueServiceDefinition,
  type KeyValueServiceImplementation,
  type PutRequest,
  PutResponse,
  type ScanRequest,
  ScanResponse,
  type TouchRequest,
  type UpdateRequest,
  UpdateResponse,
} from '../../../src/gen/kindred/v1/kv.ts';
import {
  NodeState,
  TopologyServiceDefinition,
  type TopologyServiceImplementation,
} from '../../../src/gen/kindred/v1/topology.ts';
import {
  BlindWrite,
  ConsistencyLevel,
  Durability,
  type ErrorDetail,
  ErrorReason,
  Handoff,
  MergedValue,
  Version,
} from '../../../src/gen/kindred/v1/types.ts';
import {
  type WatchRequest,
  WatchResponse,
  WatchServiceDefinition,
  type WatchServiceImplementation,
} from '../../../src/gen/kindred/v1/watch.ts';
import { nodeHeader } from '../../../src/grpc-server/incoming-call.ts';
import { reject, ScriptedServer } from '../grpc/scripted-server.ts';

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
/** The context in every response, and its CLI representation. */
export const CONTEXT: Uint8Array = bytes('context!');
export const CONTEXT_TEXT = 'Y29udGV4dCE';

/** Builds a version that was written `seconds` after a fixed time. */
export function versionOf(text: string, dot: { replica: number; counter: number }, seconds = 0): Version {
  const own = { replica: dot.replica, epoch: 1, counter: dot.counter };
  return Version.create({
    body: { $case: 'value', value: { data: bytes(text), contentType: '', metadata: {} } },
    dot: own,
    clock: { entries: [own] },
    writtenAt: { seconds: 1_800_000_000 + seconds, nanos: 5000 },
  });
}

export const found = (text: string): Partial<GetResponse> => ({
  state: GetResponse_State.STATE_FOUND,
  versions: [versionOf(text, { replica: 255, counter: 1 })],
  context: CONTEXT,
});

/** A get response with two siblings. */
export const raced = (): Partial<GetResponse> => ({
  state: GetResponse_State.STATE_CONFLICT,
  versions: [
    versionOf('milk\neggs\n', { replica: 0x1111aa, counter: 1 }, 5),
    versionOf('milk\nbread and butter\n', { replica: 0x2222bb, counter: 1 }, 2),
  ],
  context: CONTEXT,
});

type Failure = (context: { trailer: Metadata }) => never;

export function failureOf(code: Code, message: string, detail: Partial<ErrorDetail>): Failure {
  return (context) => reject(context, code, message, detail);
}

/** Returns the member that a call is for. A scripted endpoint is n1, and responds for the members to which it would forward calls. */
export function addressee({ metadata }: Pick<CallContext, 'metadata'>): string {
  return metadata.get(nodeHeader) ?? 'n1';
}

/** Fails a call as an endpoint does that can't reach the addressee. */
export const rejectForwarding: Failure = failureOf(Code.UNAVAILABLE, 'the member cannot be reached', {
  reason: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
});

const usualResponses = {
  get: () => ({}),
  put: () => ({}),
  touch: ({ context }: TouchRequest) => ({ applied: context.length > 0 }),
  watch: () => [],
  scan: () => [],
};

class ScriptedNode {
  readonly #server = new ScriptedServer(
    [
      KeyValueServiceDefinition,
      WatchServiceDefinition,
      TopologyServiceDefinition,
      DiagnosticServiceDefinition,
      BucketServiceDefinition,
    ],
    { ...this.#keyValue(), ...this.#topology(), ...administration },
  );
  endpoint = '';
  asked: {
    gets: GetRequest[];
    puts: PutRequest[];
    deletes: DeleteRequest[];
    touches: TouchRequest[];
    updates: UpdateRequest[];
    watches: WatchRequest[];
    scans: ScanRequest[];
    /** The `authorization` of each put and touch. */
    tokens: (string | undefined)[];
  } = {
    gets: [],
    puts: [],
    deletes: [],
    touches: [],
    updates: [],
    watches: [],
    scans: [],
    tokens: [],
  };
  responses: {
    get: (request: GetRequest) => Partial<GetResponse>;
    put: (request: PutRequest) => Partial<PutResponse>;
    touch: (request: TouchRequest) => { readonly applied: boolean };
    scan: (request: ScanRequest) => readonly Parameters<typeof ScanResponse.create>[0][];
    /** Returns all messages of one watch. The stream then ends as if the node were draining. */
    watch: (
      request: WatchRequest,
      context: { trailer: Metadata },
    ) => readonly Parameters<typeof WatchResponse.create>[0][];
  } = usualResponses;
  /** If set, get and put hang until the call is canceled or its deadline passes. */
  hangs = false;
  failure: Failure | undefined;

  reset(): void {
    this.asked = {
      ...{ gets: [], puts: [], deletes: [], touches: [], updates: [], watches: [], scans: [] },
      tokens: [],
    };
    this.responses = { ...usualResponses };
    this.hangs = false;
    this.failure = undefined;
  }

  async listen(): Promise<void> {
    await this.#server.listen();
    this.endpoint = this.#server.address;
  }

  close(): void {
    this.#server.close();
  }

  #keyValue(): Partial<KeyValueServiceImplementation & WatchServiceImplementation> {
    const node = this;
    return {
      async *watch(request, context) {
        node.asked.watches.push(structuredClone(request));
        for (const message of node.responses.watch(request, context)) yield WatchResponse.create(message);
        reject(context, Code.UNAVAILABLE, 'the node is shutting down', { reason: 13 });
      },
      async get(request, context) {
        node.asked.gets.push(structuredClone(request));
        if (node.hangs) await new Promise((resolve) => context.signal.addEventListener('abort', resolve));
        node.failure?.(context);
        return GetResponse.create(node.responses.get(request));
      },
      async update(request, context) {
        node.asked.updates.push(structuredClone(request));
        node.failure?.(context);
        const value = MergedValue.create({
          count: '3',
          fields: { tags: { set: { members: [bytes('red')] } } },
        });
        return UpdateResponse.create({
          context: CONTEXT,
          value,
          dot: { replica: 255, epoch: 1, counter: 2 },
        });
      },
      async put(request, context) {
        node.asked.puts.push(structuredClone(request));
        node.asked.tokens.push(context.metadata.get('authorization'));
        if (node.hangs) await new Promise((resolve) => context.signal.addEventListener('abort', resolve));
        node.failure?.(context);
        return PutResponse.create({
          context: CONTEXT,
          dot: { replica: 255, epoch: 1, counter: 2 },
          ...node.responses.put(request),
        });
      },
      async delete(request, context) {
        node.asked.deletes.push(structuredClone(request));
        node.failure?.(context);
        return { context: CONTEXT, dot: undefined, report: undefined };
      },
      async touch(request, context) {
        node.asked.touches.push(structuredClone(request));
        node.asked.tokens.push(context.metadata.get('authorization'));
        node.failure?.(context);
        return { ...node.responses.touch(request), context: CONTEXT, report: undefined };
      },
      async *batchGet() {},
      async *batchWrite() {},
      async *pipeline(requests) {
        for await (const { operations } of requests) {
          yield {
            results: operations.map(({ id }) => ({
              id,
              status: undefined,
              result: { $case: 'put' as const, value: PutResponse.create() },
            })),
          };
        }
      },
      async *scan(request) {
        node.asked.scans.push(structuredClone(request));
        for (const message of node.responses.scan(request)) yield ScanResponse.create(message);
      },
    };
  }

  #topology(): TopologyServiceImplementation {
    const node = this;
    return {
      // Not used by these tests, so the stream ends immediately.
      async *watchTopology() {},
      async getTopology() {
        const common = {
          datacenter: '',
          zone: 'a',
          tokens: [],
          ownedFraction: 0.5,
          clockSkew: { seconds: 0, nanos: 3_000_000 },
          version: '0.9.0',
          upSince: undefined,
          weight: 1,
          peerAddress: '',
          phi: 9.5,
          lastHeartbeatAgo: undefined,
          stateReason: '',
          incarnation: 0,
        };
        return {
          topology: {
            clusterId: 'c',
            epoch: 1,
            hash: '',
            nodes: [
              { ...common, id: 'n1', address: node.endpoint, state: NodeState.NODE_STATE_UP },
              { ...common, id: 'n2', address: '127.0.0.1:1', state: NodeState.NODE_STATE_FAILED },
            ],
          },
        };
      },
      async locate() {
        const replicas = [
          { nodeId: 'n1', home: true, state: NodeState.NODE_STATE_UP },
          { nodeId: 'n2', home: false, state: NodeState.NODE_STATE_FAILED },
        ];
        return { token: '00ff00ff00ff00ff', replicas, topologyEpoch: 1 };
      },
      getPlacement: async () => ({}),
    };
  }
}

const administration: Partial<DiagnosticServiceImplementation & BucketServiceImplementation> = {
  async listBuckets({ pageToken }) {
    return pageToken === ''
      ? { buckets: [bucket('carts')], nextPageToken: 'carts' }
      : { buckets: [bucket('sessions', 3600)], nextPageToken: '' };
  },
  async inspectKey() {
    const red = versionOf('red', { replica: 255, counter: 1 });
    return InspectKeyResponse.create({
      explanation: 'One replica is behind.',
      merged: [red],
      replicas: [
        { nodeId: 'n1', home: true, state: 2, versions: [red], contextText: 'x', storedBytes: 70 },
        { nodeId: 'n2', home: true, state: 2, damaged: true, storedBytes: 9 },
        { nodeId: 'n3', home: true, state: 4, error: { code: 14, message: 'is down' } },
        { nodeId: 'n4', home: true, state: 4, error: { code: 14, message: 'not-sent' } },
      ],
    });
  },
  async getClusterHealth() {
    return {};
  },
  async getHotSpots() {
    return {};
  },
  async getNodeStatus(_, context) {
    if (addressee(context) === 'n2') rejectForwarding(context);
    return {
      node: undefined,
      gauges: { stored_bytes: 7, certificate_days_left: 200, partitions_led: 12 },
      alarms: ['disk is 95 % full'],
    };
  },
};

const bucket = (name: string, ttlSeconds?: number): Bucket =>
  Bucket.create({
    name,
    replication: 3,
    defaultRead: ConsistencyLevel.CONSISTENCY_LEVEL_LOCAL_QUORUM,
    defaultWrite: ConsistencyLevel.CONSISTENCY_LEVEL_ALL,
    defaultDurability: Durability.DURABILITY_SYNC_QUORUM,
    defaultHandoff: Handoff.HANDOFF_STRICT,
    conflictPolicy: ConflictPolicy.CONFLICT_POLICY_LAST_WRITE_WINS,
    defaultBlindWrite: BlindWrite.BLIND_WRITE_ADD_SIBLING,
    defaultTtl: ttlSeconds === undefined ? undefined : { seconds: ttlSeconds, nanos: 0 },
    maxValueBytes: 1,
  });

export interface CommandResult {
  readonly code: number;
  readonly out: string;
  readonly raw: Uint8Array;
  readonly err: string;
  readonly json: () => Record<string, unknown>;
}

export interface CommandOptions {
  readonly input?: string | Uint8Array;
  readonly environment?: Record<string, string>;
  readonly terminal?: boolean;
  /** Whether a user is present to answer prompts. */
  readonly asked?: boolean;
  readonly columns?: number;
  readonly outTaken?: () => Promise<unknown>;
}

/** Sets up a node for one test file, and a function that runs CLI commands against it. */
export function useScriptedNode(): {
  readonly node: ScriptedNode;
  readonly run: (args: readonly string[], options?: CommandOptions) => Promise<CommandResult>;
} {
  const node = new ScriptedNode();
  beforeAll(() => node.listen());
  afterAll(() => node.close());
  beforeEach(() => node.reset());
  return { node, run: (args, options) => runCommandLine(node.endpoint, args, options) };
}

/** Runs a CLI command in this process, with `endpoint` set in its environment. */
export async function runCommandLine(
  endpoint: string,
  args: readonly string[],
  options: CommandOptions = {},
): Promise<CommandResult> {
  const chunks: Uint8Array[] = [];
  let err = '';
  const stdin = Object.assign(new PassThrough(), { isTTY: options.asked ?? false });
  stdin.end(options.input ?? '');
  const code = await runKindred(
    args,
    {
      stdin,
      out: (text) => void chunks.push(typeof text === 'string' ? bytes(text) : text),
      ...(options.outTaken !== undefined && { outTaken: options.outTaken }),
      err: (text) => {
        err += text;
      },
      outIsTerminal: options.terminal ?? false,
      errIsTerminal: options.terminal ?? false,
      columns: options.columns ?? 100,
      environment: { KINDRED_ENDPOINT: endpoint, ...options.environment },
    },
    { version: '1.2.3' },
  );
  const raw = Buffer.concat(chunks);
  const out = raw.toString();
  return { code, out, raw, err, json: () => JSON.parse(out) as Record<string, unknown> };
}
