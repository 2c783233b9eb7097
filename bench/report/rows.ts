/** Defines the rows of `bench compare`. */

import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import {
  etcdGet,
  etcdPut,
  healthCheck,
  kindredGet,
  kindredPut,
  randomValue,
  type UnaryRequest,
} from '../load/requests.ts';
import { noOpPath } from '../targets/no-op.ts';

export type System = 'kindred' | 'etcd' | 'bare';

interface RowBase {
  readonly system: System;
  /** Unique within its system. */
  readonly name: string;
  /** The name of the etcd row with the same guarantees. */
  readonly comparedWith?: string;
}

/** A row that sends one call per operation. */
export interface UnaryRow extends RowBase {
  readonly kind: 'unary';
  /** With `one`, all connections go to the first node. */
  readonly through: 'all' | 'one';
  /** Returns a worker's request. Each worker uses its own key, because concurrent writes to one key are serialized. */
  readonly request: (worker: number) => UnaryRequest;
  /** A request that is sent once beforehand, so that there is a value to read. */
  readonly prepare?: (worker: number) => UnaryRequest;
}

/** A row that opens one Pipeline stream to each node. */
export interface PipelineRow extends RowBase {
  readonly kind: 'pipelined';
  readonly operation: 'put' | 'get';
  readonly level: ConsistencyLevel;
  readonly valueBytes: number;
  readonly keys: number;
  /** Operations in flight on each stream. */
  readonly inFlight: number;
}

export type Row = UnaryRow | PipelineRow;

interface Size {
  readonly name: string;
  readonly bytes: number;
  readonly pipelineKeys: number;
  readonly pipelineInFlight: number;
}

const sizes: readonly Size[] = [
  { name: '100 B', bytes: 100, pipelineKeys: 10_000, pipelineInFlight: 256 },
  { name: '10 KiB', bytes: 10 * 1024, pipelineKeys: 1_000, pipelineInFlight: 32 },
];

const levels = [
  { name: 'ONE', level: ConsistencyLevel.CONSISTENCY_LEVEL_ONE, etcdGet: 'get serializable' },
  { name: 'QUORUM', level: ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM, etcdGet: 'get linearizable' },
  { name: 'ALL', level: ConsistencyLevel.CONSISTENCY_LEVEL_ALL, etcdGet: 'get linearizable' },
] as const;
const quorum = ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM;

/** The baseline row. The cost of every other row is expressed as a multiple of it. */
export const floorName = 'no-op';
/** The main row of the cost summary. */
export const quorumPutName = 'put QUORUM 100 B';
export const floorThroughOneName = 'no-op, one node';
export const quorumPutThroughOneName = 'put QUORUM 100 B, one node';

/** Returns all rows, in the order in which they run and are printed. */
export function allRows(): Row[] {
  return [
    { kind: 'unary', system: 'bare', name: 'no-op, bare grpc-js', through: 'one', request: () => bareNoOp },
    { kind: 'unary', system: 'kindred', name: floorThroughOneName, through: 'one', request: healthCheck },
    {
      kind: 'unary',
      system: 'kindred',
      name: quorumPutThroughOneName,
      through: 'one',
      request: (worker) => kindredPut(workerKey(worker), randomValue(100), quorum),
    },
    ...both((system) => ({
      kind: 'unary',
      system,
      name: floorName,
      ...(system === 'kindred' ? { comparedWith: floorName } : {}),
      through: 'all',
      request: healthCheck,
    })),
    ...sizes.flatMap((size) => [...puts(size), ...gets(size), ...pipelined(size)]),
  ];
}

const bareNoOp: UnaryRequest = { path: noOpPath, message: new Uint8Array() };

function workerKey(worker: number): string {
  return `lane-${String(worker).padStart(3, '0')}`;
}

function both(row: (system: 'kindred' | 'etcd') => Row): Row[] {
  return [row('kindred'), row('etcd')];
}

function puts({ name, bytes }: Size): Row[] {
  return [
    ...levels.map(
      (each): Row => ({
        kind: 'unary',
        system: 'kindred',
        name: `put ${each.name} ${name}`,
        comparedWith: `put ${name}`,
        through: 'all',
        request: (worker) => kindredPut(workerKey(worker), randomValue(bytes), each.level),
      }),
    ),
    {
      kind: 'unary',
      system: 'etcd',
      name: `put ${name}`,
      through: 'all',
      request: (worker) => etcdPut(workerKey(worker), randomValue(bytes)),
    },
  ];
}

function gets({ name, bytes }: Size): Row[] {
  // Each size uses separate keys, so a get reads the expected size no matter which put ran before it.
  const keyOf = (worker: number): string => `${workerKey(worker)}-${bytes}`;
  return [
    ...levels.map(
      (each): Row => ({
        kind: 'unary',
        system: 'kindred',
        name: `get ${each.name} ${name}`,
        comparedWith: `${each.etcdGet} ${name}`,
        through: 'all',
        request: (worker) => kindredGet(keyOf(worker), each.level),
        prepare: (worker) => kindredPut(keyOf(worker), randomValue(bytes), levels[2].level),
      }),
    ),
    ...[false, true].map(
      (serializable): Row => ({
        kind: 'unary',
        system: 'etcd',
        name: `get ${serializable ? 'serializable' : 'linearizable'} ${name}`,
        through: 'all',
        request: (worker) => etcdGet(keyOf(worker), { serializable }),
        prepare: (worker) => etcdPut(keyOf(worker), randomValue(bytes)),
      }),
    ),
  ];
}

function pipelined({ name, bytes, pipelineKeys, pipelineInFlight }: Size): Row[] {
  const kinds = [
    ['put', levels[1]],
    ['get', levels[1]],
    ['get', levels[0]],
  ] as const;
  return kinds.map(([operation, { name: levelName, level }]) => ({
    kind: 'pipelined',
    system: 'kindred',
    name: `pipelined ${operation} ${levelName} ${name}`,
    operation,
    level,
    valueBytes: bytes,
    keys: pipelineKeys,
    inFlight: pipelineInFlight,
  }));
}
