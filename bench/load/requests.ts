/** Encodes equivalent requests for Kindred and etcd, as closely as their APIs allow. */

import { randomBytes } from 'node:crypto';
import { BinaryWriter } from '@bufbuild/protobuf/wire';
import { GetRequest, PutRequest } from '../../src/gen/kindred/v1/kv.ts';
import {
  type ConsistencyLevel,
  Durability,
  Key,
  ReadOptions,
  Value,
  WriteOptions,
} from '../../src/gen/kindred/v1/types.ts';

export interface UnaryRequest {
  readonly path: string;
  readonly message: Uint8Array;
}

/** Returns an incompressible value, so that no engine gains from compression. */
export function randomValue(bytes: number): Uint8Array {
  return randomBytes(bytes);
}

export function kindredPut(
  key: string,
  value: Uint8Array,
  level: ConsistencyLevel,
  durability?: Durability,
  bucket?: string,
): UnaryRequest {
  const message = { ...kindredPutMessage(key, value, level, durability), key: keyOf(key, bucket) };
  return { path: '/kindred.v1.KeyValueService/Put', message: PutRequest.encode(message).finish() };
}

export function kindredGet(key: string, level: ConsistencyLevel, bucket?: string): UnaryRequest {
  const message = { ...kindredGetMessage(key, level), key: keyOf(key, bucket) };
  return { path: '/kindred.v1.KeyValueService/Get', message: GetRequest.encode(message).finish() };
}

/** `durability` defaults to the equivalent of etcd's. */
function kindredPutMessage(
  key: string,
  value: Uint8Array,
  level: ConsistencyLevel,
  durability: Durability = Durability.DURABILITY_SYNC_QUORUM,
): PutRequest {
  return {
    key: keyOf(key),
    value: Value.create({ data: value }),
    causality: undefined,
    expiry: undefined,
    options: WriteOptions.create({
      strength: { $case: 'consistency', value: level },
      durability,
    }),
  };
}

function kindredGetMessage(key: string, level: ConsistencyLevel): GetRequest {
  return {
    key: keyOf(key),
    options: ReadOptions.create({ strength: { $case: 'consistency', value: level } }),
  };
}

function keyOf(key: string, bucket = ''): Key {
  return Key.create({ bucket, key: new TextEncoder().encode(key) });
}

// Fields of etcdserverpb.PutRequest, RangeRequest, TxnRequest and RequestOp, from etcd's rpc.proto.
const putKey = 1;
const putValue = 2;
const rangeKey = 1;
const rangeSerializable = 7;
const txnSuccess = 2;
const operationRange = 1;
const operationPut = 2;

export function etcdPut(key: string, value: Uint8Array): UnaryRequest {
  const writer = new BinaryWriter();
  writer.tag(putKey, 2).string(key);
  writer.tag(putValue, 2).bytes(value);
  return { path: '/etcdserverpb.KV/Put', message: writer.finish() };
}

/** If `serializable` is true, the member responds from its local state without contacting the leader. */
export function etcdGet(key: string, options: { readonly serializable: boolean }): UnaryRequest {
  const writer = new BinaryWriter();
  writer.tag(rangeKey, 2).string(key);
  if (options.serializable) writer.tag(rangeSerializable, 0).bool(true);
  return { path: '/etcdserverpb.KV/Range', message: writer.finish() };
}

/** Wraps a put or range request as one Txn operation. A Txn body is a concatenation of these. */
export function etcdTxnOperation(request: UnaryRequest): UnaryRequest {
  const writer = new BinaryWriter();
  writer.tag(txnSuccess, 2).fork();
  writer.tag(request.path.endsWith('/Put') ? operationPut : operationRange, 2).bytes(request.message);
  writer.join();
  return { path: '/etcdserverpb.KV/Txn', message: writer.finish() };
}
