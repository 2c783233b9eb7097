/** The fuzzer's starting inputs: valid requests for every method on the client port. */

import { AccessServiceDefinition } from '../../src/gen/kindred/v1/access.ts';
import { BucketServiceDefinition } from '../../src/gen/kindred/v1/bucket.ts';
import { ClusterServiceDefinition } from '../../src/gen/kindred/v1/cluster.ts';
import { DiagnosticServiceDefinition } from '../../src/gen/kindred/v1/diagnostic.ts';
import { ExportServiceDefinition } from '../../src/gen/kindred/v1/export.ts';
import { HistoryServiceDefinition } from '../../src/gen/kindred/v1/history.ts';
import { KeyValueServiceDefinition, type Operation, type PutRequest } from '../../src/gen/kindred/v1/kv.ts';
import { OperationServiceDefinition } from '../../src/gen/kindred/v1/operation.ts';
import { TopologyServiceDefinition } from '../../src/gen/kindred/v1/topology.ts';
import type { ReadOptions, WriteOptions } from '../../src/gen/kindred/v1/types.ts';
import { WatchServiceDefinition } from '../../src/gen/kindred/v1/watch.ts';

import type { SeededRandom } from '../support/fakes/seeded-random.ts';

/** An encoded request. */
export interface ValidRequest {
  readonly path: string;
  readonly message: Uint8Array;
  /** True if the method accepts a request stream, so the message may be sent several times. */
  readonly isStream: boolean;
}

type Deep<T> = T extends Uint8Array | number | string | boolean | undefined
  ? T
  : T extends readonly (infer U)[]
    ? Deep<U>[]
    : { [K in keyof T]?: Deep<T[K]> };

interface Method {
  readonly name: string;
  readonly requestType: {
    fromPartial(partial: never): unknown;
    encode(message: never): { finish(): Uint8Array };
  };
  readonly requestStream: boolean;
}

const definitions = [
  KeyValueServiceDefinition,
  BucketServiceDefinition,
  TopologyServiceDefinition,
  DiagnosticServiceDefinition,
  OperationServiceDefinition,
  ClusterServiceDefinition,
  AccessServiceDefinition,
  ExportServiceDefinition,
  WatchServiceDefinition,
  HistoryServiceDefinition,
] as const;

/** The paths of all fuzzed methods. */
export const fuzzedPaths: readonly string[] = [
  ...definitions.flatMap((definition) =>
    Object.values(definition.methods).map((method) => `/${definition.fullName}/${method.name}`),
  ),
  '/grpc.health.v1.Health/Check',
  '/grpc.health.v1.Health/Watch',
  '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo',
  '/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo',
];

/**
 * Returns a request that the server must execute or reject with a specific error. `contexts` holds tokens from earlier responses.
 */
export function validRequest(random: SeededRandom, contexts: readonly Uint8Array[]): ValidRequest {
  const path = random.pick(fuzzedPaths);
  const isStream = /Pipeline$|Import$/.test(path) || path.includes('reflection');
  for (const definition of definitions) {
    for (const method of Object.values(definition.methods) as readonly Method[]) {
      if (path !== `/${definition.fullName}/${method.name}`) continue;
      const partial = partialOf(method.name, random, contexts);
      const message = method.requestType
        .encode(method.requestType.fromPartial(partial as never) as never)
        .finish();
      return { path, message, isStream };
    }
  }
  // Health takes a service name in field 1. Reflection takes a file in field 3, a symbol in 4, and a list request in 7.
  const field = path.includes('Health') ? 1 : random.pick([3, 4, 7]);
  const text = random.pick([
    '',
    'kindred.v1.KeyValueService',
    'kindred/v1/types.proto',
    'kindred.v1.Key',
    'nobody',
  ]);
  const message = Buffer.concat([Buffer.from([field * 8 + 2, text.length]), Buffer.from(text)]);
  return { path, message, isStream };
}

function updateOf(random: SeededRandom, contexts: readonly Uint8Array[]): object {
  const member = Buffer.from(random.pick(['', 'red', 'x'.repeat(1_025)]));
  const change = (): object =>
    random.pick([
      { $case: 'count', value: random.pick(['1', '-9223372036854775808']) },
      { $case: 'countUp', value: '18446744073709551615' },
      { $case: 'atMost', value: '7' },
      { $case: 'flag', value: random.percent(50) },
      { $case: 'assign', value: { data: member } },
      { $case: 'set', value: { add: [member], remove: [member] } },
      { $case: 'onceSet', value: { add: [], remove: [member] } },
      { $case: 'remove', value: random.percent(50) },
      {
        $case: 'runningTotal',
        value: { writerId: bytesOf(random, random.pick([0, 8])), sequence: 1, total: '1' },
      },
    ]);
  return {
    key: keyOf(random),
    changes: several(random, () => ({ path: random.pick([[], ['a'], ['a', '']]), change: change() })),
    context: random.percent(20) ? contextOf(random, contexts) : new Uint8Array(0),
    options: writeOptions(random),
  };
}

function pointOf(random: SeededRandom): object | undefined {
  const time = {
    $case: 'time',
    value: { seconds: random.pick([-1, 1, 2 ** 40]), nanos: random.pick([0, -1]) },
  };
  return random.pick([undefined, {}, { point: time }, { point: { $case: 'version', value: '1' } }]);
}

function partialOf(method: string, random: SeededRandom, contexts: readonly Uint8Array[]): object {
  switch (method) {
    case 'Get':
      return { key: keyOf(random), options: readOptions(random, contexts) };
    case 'Put':
      return putOf(random, contexts);
    case 'Delete':
      return { key: keyOf(random), causality: causalityOf(random, contexts), options: writeOptions(random) };
    case 'Touch':
      return touchOf(random, contexts);
    case 'Update':
      return updateOf(random, contexts);
    case 'BatchGet':
      return { keys: several(random, () => keyOf(random)), options: { omitData: random.percent(50) } };
    case 'BatchWrite':
      return {
        mutations: several(random, () =>
          random.pick([
            { op: { $case: 'put', value: putOf(random, contexts) } },
            { op: { $case: 'delete', value: { key: keyOf(random) } } },
            { op: { $case: 'update', value: updateOf(random, contexts) } },
          ]),
        ),
        options: writeOptions(random),
      };
    case 'Scan':
      return {
        range: {
          bucket: random.pick(['', 'default', 'nobody']),
          prefix: bytesOf(random, random.pick([0, 1])),
          group: random.pick([undefined, bytesOf(random, 1)]),
        },
        reverse: random.below(4) === 0,
        conflictsOnly: random.pick([undefined, false, true]),
        content: random.below(5),
        resumeToken: bytesOf(random, random.pick([0, 0, 40])),
        limit: random.below(3),
      };
    case 'Pipeline':
      return { operations: several(random, (id) => operationOf(id, random, contexts)) };
    case 'Export':
      return { range: { bucket: random.pick(['', 'nobody']), prefix: bytesOf(random, random.below(2)) } };
    case 'Import':
      return { records: several(random, () => exportedRecordOf(random)) };
    case 'Rewind':
      return {
        record: exportedRecordOf(random),
        context: contextOf(random, contexts),
        ifAbsent: random.percent(20),
        dryRun: random.percent(20),
        options: writeOptions(random),
      };
    case 'GetHistory':
      return {
        key: keyOf(random),
        at: pointOf(random),
        limit: random.below(3),
        omitData: random.percent(30),
      };
    case 'Revert':
      return {
        key: keyOf(random),
        to: pointOf(random),
        context: contextOf(random, contexts),
        options: writeOptions(random),
      };
    case 'RevertRange':
      return {
        range: { bucket: random.pick(['', 'nobody']), prefix: bytesOf(random, random.below(2)) },
        to: random.pick([undefined, { seconds: 1 }, { seconds: 2 ** 40 }]),
        resumeToken: bytesOf(random, random.pick([0, 4, 40])),
      };
    case 'GetWriteOutcome':
      return { key: keyOf(random), requestId: requestId(random), options: readOptions(random, contexts) };
    case 'Transact':
      return {
        checks: several(random, () => ({ key: keyOf(random), test: { $case: 'atLeast', value: {} } })),
        mutations: several(random, () => ({ op: { $case: 'delete', value: { key: keyOf(random) } } })),
        lease: random.pick([undefined, { key: keyOf(random), revision: random.below(2) }]),
      };
    case 'TransactGet':
      return { keys: several(random, () => keyOf(random)) };
    case 'WaitForLock':
      return { key: keyOf(random), waiterId: random.pick(['', 'a', 'b']) };
    case 'GetBucket':
      return { name: random.pick(['', 'default', 'nobody']) };
    case 'ListBuckets':
      return { pageSize: random.below(3), pageToken: random.pick(['', 'default']) };
    case 'GetTopology':
      return { includeTokens: random.percent(20) };
    case 'GetPlacement':
      return { bucket: random.pick(['', 'default', 'nobody']) };
    case 'Locate':
      return { key: keyOf(random) };
    case 'InspectKey':
      return { key: keyOf(random), includeData: random.percent(50) };
    case 'GetHotSpots':
      return { limit: random.below(120) };
    case 'GetClusterHealth':
      return { nodeIds: random.pick([[], ['n1'], ['n1', 'n1', 'nobody']]) };
    case 'GetNodeStatus':
      return {};
    case 'WatchTopology':
      return { includeTokens: random.percent(5) };
    case 'Watch': {
      const range = {
        bucket: random.pick(['', 'nobody']),
        prefix: bytesOf(random, 1),
        end: bytesOf(random, 2),
      };
      const target = random.pick([
        { $case: 'key', value: keyOf(random) },
        { $case: 'range', value: range },
      ]);
      return {
        target,
        includeCurrent: random.percent(50),
        resumeToken: bytesOf(random, random.pick([0, 40])),
      };
    }
    case 'MeasureDivergence':
      return { bucket: random.pick(['', 'default', 'nobody']), sampleKeys: random.pick([0, 3, 20_000]) };
    case 'StartRepair':
      return { bucket: random.pick(['', 'default', 'nobody']), dryRun: random.percent(70) };
    case 'StartBarrier':
      return { region: random.pick(['', 'eu']), withoutNodeIds: random.pick([[], ['n1']]) };
    case 'StartDelete':
      return { range: { prefix: bytesOf(random, random.pick([0, 2])) }, dryRun: random.percent(80) };
    case 'GetOperation':
    case 'CancelOperation':
    case 'WatchOperation':
      return { id: random.pick(['', 'repair-1', 'nobody']) };
    case 'ListOperations':
      return { runningOnly: random.percent(50) };
    case 'PlanChange':
      return { add: random.pick([[], ['n9']]), remove: ['n1'], weights: { n1: random.below(12) } };
    case 'ApplyChange':
      return { planId: random.pick(['', '7f3a00']) };
    case 'AbortChange':
      return { lost: random.pick([[], ['n9']]) };
    case 'RecoverCluster':
      return { lost: random.pick([[], ['n9']]), confirm: random.pick(['', 'fuzzed']) };
    case 'CreateBucket':
    case 'UpdateBucket':
      // No other request uses this bucket.
      return { name: random.pick(['', 'fuzzed']), settings: { ttl_ms: random.pick(['', '1000', '{']) } };
    case 'DeleteBucket':
      return { name: random.pick(['', 'default', 'fuzzed']) };
    case 'AdvanceRevisions':
      return { bucket: random.pick(['', 'fuzzed']), minRevision: random.pick([0, 2 ** 30, 2 ** 53 - 1]) };
    case 'ChangeAccess':
      return { changes: random.pick([[], [{}], several(random, () => accessChangeOf(random))]) };
    case 'GetAccess':
    case 'WhoAmI':
    case 'InitCluster':
    case 'GetClusterStatus':
    case 'ExportConfiguration':
      return {};
    default:
      throw new Error(`no request generator for ${method}: add one here`);
  }
}

/** Returns a record from a single writer that may contain gaps and errors. */
function exportedRecordOf(random: SeededRandom): object {
  const dot = (): object => ({ replica: random.below(3), epoch: 1, counter: random.below(4) });
  const writtenAt = { seconds: 1_700_000_000, nanos: 0 };
  const version = { body: { $case: 'value', value: { data: bytesOf(random, 3) } }, dot: dot(), writtenAt };
  const mergeState = random.percent(10) ? bytesOf(random, 4) : new Uint8Array(0);
  return { key: keyOf(random), clock: { entries: [dot()] }, versions: [{ version, mergeState }] };
}

/** Returns an access change that can't cause other requests to be rejected. */
function accessChangeOf(random: SeededRandom): object {
  const grants = [
    { verbs: [random.below(8)], bucket: random.pick(['', '*']), keyPrefix: bytesOf(random, 2) },
  ];
  const change = random.pick([
    { $case: 'mode', value: random.pick([0, 1, 9]) },
    { $case: 'role', value: { name: random.pick(['', 'admin', 'fuzzed']), grants } },
    { $case: 'identity', value: { name: 'fuzzed', roles: [random.pick(['admin', 'nobody'])] } },
    { $case: 'token', value: { id: '00', identity: 'fuzzed', hash: bytesOf(random, 32) } },
    { $case: 'revokeToken', value: '' },
  ]);
  return { change };
}

function operationOf(id: number, random: SeededRandom, contexts: readonly Uint8Array[]): Deep<Operation> {
  const timeout = random.percent(20) ? { seconds: 1, nanos: 0 } : undefined;
  const op = random.pick([
    { $case: 'get', value: { key: keyOf(random), options: readOptions(random, contexts) } },
    { $case: 'put', value: putOf(random, contexts) },
    { $case: 'delete', value: { key: keyOf(random) } },
    { $case: 'touch', value: touchOf(random, contexts) },
  ] as const);
  return { id, op, timeout } as Deep<Operation>;
}

function putOf(random: SeededRandom, contexts: readonly Uint8Array[]): Deep<PutRequest> {
  const expiry = random.pick([
    undefined,
    undefined,
    { $case: 'ttl', value: { seconds: random.between(1, 1000), nanos: 0 } },
    { $case: 'expireTime', value: { seconds: 2_000_000_000, nanos: 1 } },
    { $case: 'keepExpiry', value: true },
  ] as const);
  return {
    key: keyOf(random),
    value: {
      data: bytesOf(random, random.below(40)),
      contentType: random.pick(['', 'text/plain']),
      metadata: random.percent(20) ? { a: '1', b: 'two' } : {},
    },
    causality: causalityOf(random, contexts),
    expiry,
    options: writeOptions(random),
  } as Deep<PutRequest>;
}

function touchOf(random: SeededRandom, contexts: readonly Uint8Array[]): object {
  return {
    key: keyOf(random),
    expiry: random.pick([
      { $case: 'ttl', value: { seconds: 60, nanos: 0 } },
      { $case: 'never', value: true },
    ] as const),
    context: random.percent(20) ? contextOf(random, contexts) : new Uint8Array(0),
    options: writeOptions(random),
  };
}

function causalityOf(random: SeededRandom, contexts: readonly Uint8Array[]): object | undefined {
  if (random.percent(40)) return undefined;
  if (random.percent(50)) return { $case: 'context', value: contextOf(random, contexts) };
  return { $case: 'blind', value: random.below(4) };
}

function readOptions(random: SeededRandom, contexts: readonly Uint8Array[]): Deep<ReadOptions> | undefined {
  if (random.percent(40)) return undefined;
  return {
    strength: strengthOf(random),
    minContext: random.percent(20) ? contextOf(random, contexts) : new Uint8Array(0),
    onConflict: random.below(4),
    omitData: random.percent(30),
    fallback: random.percent(20) ? [2] : [],
  } as Deep<ReadOptions>;
}

function writeOptions(random: SeededRandom): Deep<WriteOptions> | undefined {
  if (random.percent(40)) return undefined;
  return {
    strength: strengthOf(random),
    durability: random.below(4),
    requestId: random.percent(40) ? requestId(random) : new Uint8Array(0),
  } as Deep<WriteOptions>;
}

function strengthOf(random: SeededRandom): object | undefined {
  return random.pick([
    undefined,
    { $case: 'consistency', value: random.below(10) },
    { $case: 'replicas', value: random.below(3) },
  ] as const);
}

/** Uses few keys, so that requests collide. */
function keyOf(random: SeededRandom): { bucket: string; key: Uint8Array } {
  return { bucket: random.percent(5) ? 'default' : '', key: Buffer.from(`fuzz-${random.below(50)}`) };
}

function contextOf(random: SeededRandom, contexts: readonly Uint8Array[]): Uint8Array {
  return contexts.length === 0 ? new Uint8Array(0) : random.pick(contexts);
}

function requestId(random: SeededRandom): Uint8Array {
  return bytesOf(random, 16);
}

export function bytesOf(random: SeededRandom, length: number): Uint8Array {
  return Uint8Array.from({ length }, () => random.below(256));
}

function several<T>(random: SeededRandom, item: (index: number) => T): T[] {
  return Array.from({ length: random.between(1, 8) }, (_, index) => item(index));
}
