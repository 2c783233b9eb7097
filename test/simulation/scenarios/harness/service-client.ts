/** Typed clients for any gRPC service of a simulated node. They use the real encoding and handlers, and never retry. */

import { Metadata, type StatusObject, status } from '@grpc/grpc-js';
import type { CallOptions, Client, CompatServiceDefinition } from 'nice-grpc';
import type { ErrorDetail } from '../../../../src/gen/kindred/v1/types.ts';
import { detailsTrailer, errorDetailOf } from '../../../../src/grpc-server/error-detail.ts';
import type { SimulatedProcess } from '../../world/simulated-process.ts';
import { collect } from './requests.ts';
import type { Timeline } from './timeline.ts';

/** A method definition, as generated in `src/gen`. */
interface Method {
  readonly name: string;
  readonly requestType: {
    fromPartial(request: unknown): unknown;
    encode(request: unknown): { finish(): Uint8Array };
  };
  readonly requestStream: boolean;
  readonly responseType: { decode(bytes: Uint8Array): unknown };
  readonly responseStream: boolean;
}

interface Service {
  readonly fullName: string;
  readonly methods: Readonly<Record<string, Method>>;
}

const latencyMs = 0.1;
const withoutDeadline = { timeoutMs: Number.POSITIVE_INFINITY, attempts: 0 };
const disconnected = {
  code: status.UNAVAILABLE,
  details: 'the node is not serving',
  metadata: new Metadata(),
};

class CallError extends Error {
  readonly code: status;
  readonly detail: ErrorDetail | undefined;

  constructor({ code, details, metadata }: StatusObject) {
    super(`${status[code]}: ${details}`);
    this.code = code;
    this.detail = errorDetailOf(metadata.get(detailsTrailer)[0] as Buffer | undefined);
  }
}

/**
 * A failed call rejects with an error that has the status `code` and Kindred's `detail`. The only call options are `signal` and the headers
 * `kindred-node` and `authorization`.
 */
export function serviceClient<Definition extends Service & CompatServiceDefinition>(
  { fullName, methods }: Definition,
  process: Pick<SimulatedProcess, 'port'>,
  time: Timeline,
): Client<Definition> {
  async function* responses(
    method: Method,
    request: unknown,
    options?: CallOptions,
  ): AsyncGenerator<unknown> {
    const { name, requestType, requestStream, responseType } = method;
    const encode = (message: unknown) =>
      Buffer.from(requestType.encode(requestType.fromPartial(message)).finish());
    const { port } = process;
    if (port === undefined) throw new CallError(disconnected);
    await time.advance(latencyMs, port.owner);

    const inbox: (Uint8Array | StatusObject | 'ok')[] = [];
    let arrival = Promise.withResolvers<void>();
    const receive = (item: (typeof inbox)[number] = 'ok'): void => {
      inbox.push(item);
      arrival.resolve();
    };
    const unsubscribe = port.onBreak(() => receive(disconnected));
    const body = requestStream ? Buffer.alloc(0) : encode(request);
    const node = options?.metadata?.get('kindred-node');
    const call = port.begin(
      `/${fullName}/${name}`,
      body,
      { ...withoutDeadline, node, token: options?.metadata?.get('authorization')?.replace('Bearer ', '') },
      {
        message: receive,
        ended: receive,
      },
    );
    options?.signal?.addEventListener('abort', () => {
      call.cancel();
      receive({ ...disconnected, code: status.CANCELLED, details: 'the caller has canceled the call' });
    });
    try {
      if (requestStream) {
        for await (const message of request as AsyncIterable<unknown>) call.receive(encode(message));
        call.receive(undefined);
      }
      for (;;) {
        await time.wait(arrival.promise);
        arrival = Promise.withResolvers();
        for (const item of inbox.splice(0)) {
          if (item === 'ok') return;
          if (!(item instanceof Uint8Array)) throw new CallError(item);
          yield responseType.decode(Buffer.from(item));
        }
      }
    } finally {
      unsubscribe();
      call.cancel();
    }
  }

  const calls = Object.entries<Method>(methods).map(([name, method]) => {
    const stream = (request: unknown, options?: CallOptions) => responses(method, request, options);
    const unary = async (request: unknown, options?: CallOptions) =>
      (await collect(stream(request, options)))[0];
    return [name, method.responseStream ? stream : unary];
  });
  return Object.fromEntries(calls);
}
