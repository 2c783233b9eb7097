/**
 * The transport-independent view of a call. The built-in HTTP/2 server, grpc-js, the HTTP API and the simulator each provide one.
 */

import type { ServerHttp2Stream } from 'node:http2';
import type { StatusObject, status } from '@grpc/grpc-js';
import type { Field } from '../http2/hpack-encoder.ts';
import type { TraceCarrier, Tracer } from '../observe/tracing/span.ts';
import type { CallerRights } from './core/caller-rights.ts';

/** The credentials in a call's headers. Calls with the same headers on one connection may share this object. */
export interface PresentedCredentials {
  readonly authorization: string | undefined;
  /** The caller's rights, cached on first use. */
  rights?: CallerRights;
}

/** The properties of a call that are available before its first message. */
export interface IncomingCall {
  /** Identifies the connection for fair queuing. */
  readonly connection: object;
  readonly shown: PresentedCredentials;
  /** The W3C trace context headers, exactly as the caller sent them. They are read only if tracing is on. */
  readonly traceparent: string | undefined;
  readonly tracestate: string | undefined;
  /** The value of `nodeHeader`. Only unary calls need to provide it. */
  readonly node?: string | undefined;
  /** Set if the call arrived through the HTTP API. */
  readonly protocol?: 'http';
  /** The size of the HTTP body that the request was made from, which its route may keep until the call ends. */
  readonly bodyBytes?: number | undefined;
  /** Replaces the node's tracer if the call is part of an HTTP request, whose span has already started. */
  readonly tracer?: Pick<Tracer, 'request'> | undefined;
  /** Returns the size of the request headers, excluding protocol headers. */
  headerBytes(): number;
  /** Returns true if the client's gRPC library marked this call as an automatic retry. */
  isRetry(): boolean;
  /** Returns the deadline in Unix milliseconds on the local clock, or `Infinity` if the client set none. */
  deadlineEpochMs(): number;
}

/** The properties that are needed to reject a call before it starts. */
export type CallHeaders = Omit<IncomingCall, 'deadlineEpochMs'>;

export interface IncomingUnaryCall extends IncomingCall {
  /** The handler replaces the request once it is no longer needed or counted. */
  request: Buffer;
  /** True if the client has stopped waiting for the response. */
  readonly cancelled: boolean;
  readonly stream: CallStream;
  /** Sets the single listener that is called when the call ends, whether or not it succeeded. */
  onceOver(listener: () => void): void;
  response(message: Buffer, trailer?: Field): void;
  fail(status: StatusObject): void;
}

/** Receives a unary call once its request is complete. */
export type TakeUnaryCall = (call: IncomingUnaryCall) => void;

/** The destination of a call's streamed responses. */
export interface MessageSink {
  /** True if the client has stopped waiting for responses. */
  readonly cancelled: boolean;
  readonly stream: CallStream;
  /** Sends one message. The next message, or the end of the call, must wait until `written` is called. */
  write(message: Uint8Array, written: () => void): void;
  end(): void;
  fail(status: StatusObject): void;
}

export interface IncomingStreamCall extends IncomingCall, MessageSink {
  /** The handler replaces the request once it is no longer needed or counted. */
  request: Buffer;
  /** Sets the single listener that is called when the call ends, whether or not it succeeded. */
  onceOver(listener: () => void): void;
}

/** Receives a server-streaming call once its request is complete. */
export type TakeStreamCall = (call: IncomingStreamCall) => void;

/** A request that can't be read, because it exceeds the message size limit, violates the gRPC protocol or finds no memory. */
export interface UnreadRequest {
  /** For example, `/kindred.v1.KeyValueService/Get`. */
  readonly path: string;
  readonly isRetry: boolean;
  /** True if a handler has received earlier messages on the same call. */
  readonly followsOthers: boolean;
  /** The code and message that grpc-js reports for this error. */
  readonly code: status;
  readonly details: string;
  /** True if the request is valid, but the node has no memory for it. */
  readonly isOverloaded?: boolean | undefined;
  readonly carrier: TraceCarrier;
}

export type RejectUnread = (request: UnreadRequest) => StatusObject;

export interface CallRoutes {
  readonly unary: ReadonlyMap<string, TakeUnaryCall>;
  /** The server-streaming methods that can bypass grpc-js. */
  readonly streams?: ReadonlyMap<string, TakeStreamCall>;
  readonly rejectUnread: RejectUnread;
}

/** The subset of the HTTP/2 stream API that is needed to abort a call. */
export type CallStream = Pick<ServerHttp2Stream, 'writableEnded' | 'close'> &
  Partial<Pick<ServerHttp2Stream, 'session'>> & {
    /** The monotonic time at which the client last read part of a response. With node:http2, only watches have it. */
    readonly movedMs?: number;
  };

/** A placeholder that is used as a call's connection if the real connection has already closed. */
export const nobody: object = {};

/** The header in which a client names the member or machine that an administrative call is about. */
export const nodeHeader = 'kindred-node';

/** The header in which a client names the UID of the cluster that a call is meant for, and the trailer in which a probe reports it. */
export const clusterHeader = 'kindred-cluster';

/** The header in which a gRPC library reports the number of previous attempts. */
export const previousAttemptsHeader = 'grpc-previous-rpc-attempts';
