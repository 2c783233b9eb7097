/** A worker that sends unary gRPC calls to Kindred or etcd. */

import { prefixBytes } from '../../src/http2/grpc-framing.ts';
import type { OperationKind } from '../commands/ycsb.ts';
import { noOpPath } from '../targets/no-op.ts';
import type { HeaderFields } from './hpack-static.ts';
import { Http2Connection, type StreamListener } from './http2-connection.ts';
import { type LoadJob, txnOperations } from './load-job.ts';
import { RequestTemplate } from './request-template.ts';
import { etcdTxnOperation, type UnaryRequest } from './requests.ts';
import { templatesOf } from './templates.ts';
import { contextOf, type Done, nothingFound, varintBytes, type Worker, writeVarint } from './worker.ts';

/** PutRequest.context. */
const contextTag = (3 << 3) | 2;

interface Method {
  readonly fields: HeaderFields;
  readonly template: RequestTemplate;
  /** The number of times to repeat the template, with consecutive keys. */
  readonly times: number;
  /** The minimum size of a successful response. */
  readonly responseBytesMin: number;
}

export async function openUnaryWorker(endpoint: string, job: LoadJob): Promise<Worker> {
  const connection = await Http2Connection.open(endpoint);
  const { read, write } = methodsOf(endpoint, job);

  const call = (
    method: Method,
    key: number,
    done: Done,
    then?: { readonly context?: Buffer; readonly answered?: (response: Buffer) => void },
  ): void => {
    const message = messageOf(method, key, job.keys, then?.context);
    const response = new UnaryResponse(method.responseBytesMin, done, then?.answered);
    connection.start(method.fields, message, true, response);
  };

  return {
    get free() {
      return connection.free;
    },
    send(kind: OperationKind, key, done) {
      if (kind === 'read') call(read, key, done);
      else if (kind !== 'readModifyWrite') call(write, key, done);
      else {
        call(read, key, done, {
          answered: (response) => {
            // etcd's put overwrites the value without a context.
            const then = job.target === 'kindred' ? { context: contextOf(response) } : {};
            call(write, key, done, then);
          },
        });
      }
    },
    close: () => connection.close(),
  };
}

/** Collects one response, and keeps the body only if the caller needs it. */
class UnaryResponse implements StreamListener {
  readonly #bytesMin: number;
  readonly #done: Done;
  readonly #responded: ((response: Buffer) => void) | undefined;
  #bytes = 0;
  readonly #chunks: Buffer[] = [];

  constructor(bytesMin: number, done: Done, responded: ((response: Buffer) => void) | undefined) {
    this.#bytesMin = bytesMin;
    this.#done = done;
    this.#responded = responded;
  }

  data(chunk: Buffer): void {
    this.#bytes += chunk.length;
    if (this.#responded !== undefined) this.#chunks.push(chunk);
  }

  end(failure: string | undefined, message?: string): void {
    if (failure !== undefined) this.#done(failure, message);
    else if (this.#bytes < this.#bytesMin) this.#done(nothingFound);
    else if (this.#responded === undefined) this.#done(undefined);
    else this.#responded(Buffer.concat(this.#chunks).subarray(prefixBytes));
  }
}

function messageOf({ template, times }: Method, key: number, keys: number, context?: Buffer): Buffer {
  const contextBytes = context === undefined ? 0 : 1 + varintBytes(context.length) + context.length;
  const length = template.bytes * times + contextBytes;
  const message = Buffer.allocUnsafe(prefixBytes + length);
  message[0] = 0;
  message.writeUInt32BE(length, 1);
  for (let index = 0; index < times; index++) {
    // A Txn uses distinct, existing keys. A single operation may use a new key.
    const each = times === 1 ? key : (key + index) % keys;
    template.write(message, prefixBytes + index * template.bytes, each);
  }
  if (context !== undefined) {
    const at = prefixBytes + template.bytes;
    message[at] = contextTag;
    context.copy(message, writeVarint(message, at + 1, context.length));
  }
  return message;
}

function methodsOf(endpoint: string, job: LoadJob): { readonly read: Method; readonly write: Method } {
  const { target, valueBytes, timeoutMs } = job;
  const method = (template: RequestTemplate, times: number, responseBytesMin: number): Method => ({
    fields: [
      [':method', 'POST'],
      [':scheme', 'http'],
      [':path', template.path],
      [':authority', endpoint],
      ['content-type', 'application/grpc'],
      ['te', 'trailers'],
      ...(timeoutMs === undefined ? [] : [['grpc-timeout', `${timeoutMs}m`] as const]),
    ],
    template,
    times,
    responseBytesMin,
  });
  if (target === 'no-op' || target === 'bare') {
    const path = target === 'bare' ? noOpPath : '/grpc.health.v1.Health/Check';
    const noOp = method(
      new RequestTemplate({ path, message: new Uint8Array() }, { valueBytes }),
      1,
      prefixBytes,
    );
    return { read: noOp, write: noOp };
  }
  const times = target === 'etcd-txn' ? txnOperations : 1;
  const wrap = (request: UnaryRequest): UnaryRequest =>
    target === 'etcd-txn' ? etcdTxnOperation(request) : request;
  const { read, write } = templatesOf(job, wrap);
  return { read: method(read, times, valueBytes * times), write: method(write, times, prefixBytes) };
}
