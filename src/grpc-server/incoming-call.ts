/** A call in the form that handlers use, whatever carries it: Kindred's own HTTP/2, node:http2, grpc-js, or the simulator. */

import type { ServerHttp2Stream } from 'node:http2';
import type { StatusObject, status } from '@grpc/grpc-js';
import type { CallerRights } from '../core/access/caller-rights.ts';

/** What the headers of a call tell about its caller. Calls with the same headers on one connection may share this object. */
export interface ShownHeaders {
  readonly authorization: string | undefined;
  /** What the caller may do, once somebody has asked. */
  rights?: CallerRights;
}

/** What is known of a call before its first message. */
export interface IncomingCall {
  /** The connection of the call, for fair shares. */
  readonly connection: object;
  readonly shown: ShownHeaders;
  /** Bytes of the request's headers, without those that HTTP/2 and gRPC need for themselves. */
  headerBytes(): number;
  /** The client's gRPC library says that it sent this call before, by itself. */
  isRetry(): boolean;
  /** Milliseconds since 1970 by this machine's clock. `Infinity`: the client set no deadline. */
  deadlineEpochMs(): number;
}

/** A call with one request and one answer. */
export interface IncomingUnaryCall extends IncomingCall {
  readonly request: Buffer;
  /** Nobody waits for the answer any more. */
  readonly cancelled: boolean;
  readonly stream: CallStream;
  /** Calls back when the call is over, even if it ended well. There is only one listener. */
  onceOver(listener: () => void): void;
  /** Ends the call with OK and this message. */
  response(message: Buffer): void;
  /** Ends the call with this status and no message. */
  fail(status: StatusObject): void;
}

/** Takes a unary call once its request is complete. */
export type TakeUnaryCall = (call: IncomingUnaryCall) => void;

/** A request that is not read, because it is longer than any message may be or breaks a rule of gRPC. */
export interface UnreadRequest {
  /** `/kindred.v1.KeyValueService/Get` */
  readonly path: string;
  readonly isRetry: boolean;
  /** A handler has received earlier messages of the same call. */
  readonly followsOthers: boolean;
  /** The code and the text that grpc-js uses for such a call. */
  readonly code: status;
  readonly details: string;
}

/** The status to end the call with. */
export type RejectUnread = (request: UnreadRequest) => StatusObject;

/** Where everything that carries calls delivers them. */
export interface CallRoutes {
  /** The handlers of unary calls by path. */
  readonly unary: ReadonlyMap<string, TakeUnaryCall>;
  readonly rejectUnread: RejectUnread;
}

/** The part of a call's HTTP/2 stream that is needed to give it up. */
export type CallStream = Pick<ServerHttp2Stream, 'writableEnded' | 'close'> &
  Partial<Pick<ServerHttp2Stream, 'session'>> & {
    /** Monotonic milliseconds at which the client last took part of an answer. `undefined`: node:http2 does not tell. */
    readonly movedMs?: number;
  };

/** Stands for a connection that is already gone. */
export const nobody: object = {};

/** The header in which a gRPC library says how often it has sent a call before. */
export const previousAttemptsHeader = 'grpc-previous-rpc-attempts';
