import {
  Metadata,
  type ServerDuplexStream,
  type ServerUnaryCall,
  type ServerWritableStream,
  type StatusObject,
  type sendUnaryData,
} from '@grpc/grpc-js';
import type { Field } from '../../http2/hpack-encoder.ts';
import { credentialsOf } from '../caller-access.ts';
import {
  type CallStream,
  type IncomingCall,
  type IncomingStreamCall,
  type IncomingUnaryCall,
  type MessageSink,
  nobody,
  nodeHeader,
  type PresentedCredentials,
  previousAttemptsHeader,
} from '../incoming-call.ts';
import type { MessageIntake } from './message-intake.ts';

/** grpc-js holds on to a call's only request until the call ends, so the request is wrapped in a list that its reader empties. */
export type OneRequest = Buffer[];

/** The intake of each stream that grpc-js serves. */
export const intakes: WeakMap<object, MessageIntake> = new WeakMap();

function takeRequest({ request }: { readonly request: Buffer | OneRequest }): Buffer {
  return Array.isArray(request) ? (request.pop() as Buffer) : request;
}

type AnyServerCall = Pick<ServerUnaryCall<Buffer, unknown>, 'metadata' | 'getDeadline' | 'cancelled'> & {
  once(event: 'cancelled', listener: () => void): unknown;
};

export class GrpcJsCall implements IncomingCall {
  readonly #call: AnyServerCall;
  #shown: PresentedCredentials | undefined;

  get connection(): object {
    return streamOf(this.#call).session ?? nobody;
  }

  constructor(call: AnyServerCall) {
    this.#call = call;
  }

  get shown(): PresentedCredentials {
    this.#shown ??= this.credentials(this.#call.metadata.get('authorization')[0]?.toString());
    return this.#shown;
  }

  protected credentials(authorization: string | undefined): PresentedCredentials {
    return { authorization };
  }

  get cancelled(): boolean {
    return this.#call.cancelled;
  }

  get stream(): CallStream {
    return streamOf(this.#call);
  }

  onceOver(listener: () => void): void {
    // grpc-js emits this event whenever a call ends, even on success.
    this.#call.once('cancelled', listener);
  }

  get traceparent(): string | undefined {
    return this.#header('traceparent');
  }

  get tracestate(): string | undefined {
    return this.#header('tracestate');
  }

  get node(): string | undefined {
    return this.#header(nodeHeader);
  }

  /** Joins repeated headers with commas, as HTTP does. */
  #header(name: string): string | undefined {
    const values = this.#call.metadata.get(name);
    return values.length === 0 ? undefined : values.join(',');
  }

  headerBytes(): number {
    return metadataBytes(this.#call.metadata);
  }

  isRetry(): boolean {
    const values = this.#call.metadata.get(previousAttemptsHeader);
    return values.length > 0 && Number(values[0]) > 0;
  }

  deadlineEpochMs(): number {
    return deadlines.get(streamOf(this.#call)) ?? Number(this.#call.getDeadline());
  }
}

export class GrpcJsUnaryCall extends GrpcJsCall implements IncomingUnaryCall {
  request: Buffer;
  readonly #callback: sendUnaryData<Buffer>;

  constructor(call: ServerUnaryCall<Buffer, Buffer>, callback: sendUnaryData<Buffer>) {
    super(call);
    this.request = takeRequest(call);
    requestReceived(call);
    this.#callback = callback;
  }

  /** Unary calls share their connection's credentials, so that the token isn't checked for each call. */
  protected override credentials(authorization: string | undefined): PresentedCredentials {
    return credentialsOf(this.connection, authorization);
  }

  response(message: Buffer, trailer?: Field): void {
    this.#callback(null, message, trailer && Metadata.fromHttp2Headers(Object.fromEntries([trailer])));
  }

  fail(status: StatusObject): void {
    this.#callback(status);
  }
}

type WritableCall = ServerWritableStream<Buffer, Buffer> | ServerDuplexStream<Buffer, Buffer>;

export class GrpcJsSink extends GrpcJsCall implements MessageSink {
  readonly #call: WritableCall;

  constructor(call: WritableCall) {
    super(call);
    this.#call = call;
  }

  write(message: Uint8Array, written: () => void): void {
    this.#call.write(message as Buffer, written);
  }

  end(): void {
    this.#call.end();
  }

  fail(status: StatusObject): void {
    this.#call.emit('error', status);
  }
}

export class GrpcJsStreamCall extends GrpcJsSink implements IncomingStreamCall {
  request: Buffer;

  constructor(call: ServerWritableStream<Buffer, Buffer>) {
    super(call);
    this.request = takeRequest(call);
    requestReceived(call);
  }
}

export function streamOf(call: object): CallStream {
  // grpc-js has no public way to check whether it has ended a call. `server.test.ts` fails if this private member is removed.
  return (call as { readonly call: { readonly stream: CallStream } }).call.stream;
}

const deadlines = new WeakMap<object, number>();

/** Gives a stream's call a deadline that only its handler enforces. */
export function setDeadline(stream: object, epochMs: number): void {
  deadlines.set(stream, epochMs);
}

/** The streams that have delivered at least one request to a handler. */
const receivedStreams = new WeakSet<object>();

export function requestReceived(call: object): void {
  receivedStreams.add(streamOf(call));
}

export function hasReceivedRequest(stream: object): boolean {
  return receivedStreams.has(stream);
}

export function metadataBytes(metadata: Metadata): number {
  const headers = metadata.toHttp2Headers();
  let bytes = 0;
  for (const name in headers) {
    const values = headers[name];
    if (Array.isArray(values)) for (const value of values) bytes += name.length + value.length;
    else bytes += name.length + String(values ?? '').length;
  }
  return bytes;
}
