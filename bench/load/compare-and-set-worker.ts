/**
 * Clients that retry a compare-and-set until it succeeds. They never need a separate read, because Kindred's response and the
 * failure branch of etcd's Txn both return the key's current revision.
 */

import { BinaryReader, BinaryWriter } from '@bufbuild/protobuf/wire';
import { PutRequest, PutResponse } from '../../src/gen/kindred/v1/kv.ts';
import type { LoadJob } from './load-job.ts';
import { keyName } from './request-template.ts';
import { etcdGet, etcdPut, kindredPutPath, randomValue, type UnaryRequest } from './requests.ts';
import { UnaryClients } from './unary-call.ts';
import type { Worker } from './worker.ts';

interface Attempt {
  readonly isApplied: boolean;
  /** The key's current revision. */
  readonly revision: number;
}

/** One system's compare-and-set request and response format. */
interface Swap {
  request(key: string, value: Uint8Array, revision: number): UnaryRequest;
  response(bytes: Uint8Array): Attempt;
}

export async function openCompareAndSetWorker(endpoint: string, job: LoadJob): Promise<Worker> {
  const clients = new UnaryClients();
  const swap = job.target === 'etcd' ? etcd : kindred(job.bucket ?? '');
  const value = randomValue(job.valueBytes);
  const revisions = new Map<number, number>();
  const replace = async (key: number): Promise<void> => {
    for (;;) {
      const request = swap.request(keyName(job.valueBytes, key), value, revisions.get(key) ?? 0);
      const { isApplied, revision } = swap.response(await clients.call(endpoint, request));
      revisions.set(key, revision);
      if (isApplied) return;
    }
  };
  return {
    free: 1,
    send(_kind, key, done) {
      replace(key).then(
        () => done(undefined),
        (error: Error) => done(error.message),
      );
    },
    stopReading() {
      throw new Error('assertion failed: these clients always read');
    },
    close: () => clients.close(),
  };
}

function kindred(bucket: string): Swap {
  return {
    request(key, data, revision) {
      const message = PutRequest.fromPartial({
        key: { bucket, key: Buffer.from(key) },
        value: { data },
        condition: { test: { $case: 'revision', value: revision } },
      });
      return { path: kindredPutPath, message: PutRequest.encode(message).finish() };
    },
    response(bytes) {
      const { applied = false, revision = 0 } = PutResponse.decode(bytes);
      return { isApplied: applied, revision };
    },
  };
}

// Field numbers of etcdserverpb.TxnRequest, Compare and their responses, from etcd's rpc.proto and kv.proto.
const txn = { compare: 1, success: 2, failure: 3 } as const;
const compare = { target: 2, key: 3, modRevision: 6 } as const;
const compareModRevision = 2;
const operation = { range: 1, put: 2 } as const;
const responded = { header: 1, succeeded: 2, responses: 3 } as const;

const etcd: Swap = {
  request(key, value, revision) {
    const writer = new BinaryWriter();
    writer.tag(txn.compare, 2).fork();
    writer.tag(compare.target, 0).int32(compareModRevision);
    writer.tag(compare.key, 2).string(key);
    writer.tag(compare.modRevision, 0).int64(revision);
    writer.join();
    writer.tag(txn.success, 2).fork();
    writer.tag(operation.put, 2).bytes(etcdPut(key, value).message);
    writer.join();
    writer.tag(txn.failure, 2).fork();
    writer.tag(operation.range, 2).bytes(etcdGet(key, { serializable: false }).message);
    writer.join();
    return { path: '/etcdserverpb.KV/Txn', message: writer.finish() };
  },
  response(bytes) {
    const isApplied = numberAt(bytes, [responded.succeeded]) === 1;
    // After a put, use the store's revision. After a read, use the key's: ResponseOp.response_range.kvs.mod_revision.
    const revision = numberAt(bytes, isApplied ? [responded.header, 3] : [responded.responses, 1, 2, 3]);
    return { isApplied, revision };
  },
};

/** Returns the number at a path of field numbers, or 0 if it is absent. */
function numberAt(bytes: Uint8Array, [field, ...rest]: readonly number[]): number {
  const reader = new BinaryReader(bytes);
  while (reader.pos < reader.len) {
    const [number, type] = reader.tag();
    if (number !== field) reader.skip(type, number);
    else return rest.length === 0 ? Number(reader.uint64()) : numberAt(reader.bytes(), rest);
  }
  return 0;
}
