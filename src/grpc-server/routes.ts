/** Builds a route for each service method, for grpc-js and for the built-in HTTP/2 server. */

import type {
  handleBidiStreamingCall,
  handleServerStreamingCall,
  handleUnaryCall,
  UntypedHandleCall,
} from '@grpc/grpc-js';
import type { Permission } from '../core/permission.ts';
import { whenVerified } from './caller-access.ts';
import { DuplexHandler } from './handlers/duplex-handler.ts';
import type { HandlerParts } from './handlers/handler-parts.ts';
import { ServerStreamHandler } from './handlers/server-stream-handler.ts';
import { unaryHandler } from './handlers/unary-handler.ts';
import type { TakeStreamCall, TakeUnaryCall } from './incoming-call.ts';
import type { Method } from './method.ts';
import type { Service } from './service.ts';
import { GrpcJsStreamCall, GrpcJsUnaryCall } from './transports/grpc-js-call.ts';
import { trackProgress } from './transports/sliced-writes.ts';

export interface Route {
  /** For example, `/kindred.v1.KeyValueService/Get`. */
  readonly path: string;
  readonly method: Method;
  readonly type: 'unary' | 'serverStream' | 'bidi';
  /** The entry point for grpc-js. */
  readonly handle: UntypedHandleCall;
  /** The transport-independent entry point of a unary method. */
  readonly take?: TakeUnaryCall;
  /** The transport-independent entry point of a server-streaming method. */
  readonly takeStream?: TakeStreamCall;
}

export function routesOf(
  parts: HandlerParts,
  { definition, handlers, permissions, writes, watches, selfLimited, renewals, alwaysOn }: Service,
): readonly Route[] {
  return Object.entries(definition.methods).map(([key, described]) => {
    const handler = handlers[key];
    const method: Method = {
      name: described.name,
      fullName: `${definition.fullName}/${described.name}`,
      writes: writes.has(described.name),
      watches: watches.has(described.name),
      selfLimited: selfLimited.has(described.name),
      isRenewal: renewals[key],
      alwaysOn,
      permission: permissions[key] as Permission<unknown>,
      requestType: described.requestType,
      responseType: described.responseType,
    };
    const path = `/${definition.fullName}/${described.name}`;
    const begin = (call: DuplexHandler | ServerStreamHandler<unknown, unknown>): void =>
      whenVerified(parts.access, call, () =>
        method.selfLimited === true ? parts.queue.addWatch(call) : parts.queue.add(call, alwaysOn),
      );
    if (described.requestStream) {
      const handle: handleBidiStreamingCall<Buffer, Buffer> = (call) =>
        begin(new DuplexHandler(parts, method, handler, call));
      return { path, method, type: 'bidi', handle: handle as UntypedHandleCall };
    }
    if (described.responseStream) {
      const takeStream: TakeStreamCall = (call) =>
        begin(new ServerStreamHandler(parts, method, handler, call));
      const handle: handleServerStreamingCall<Buffer, Buffer> = (call) => {
        const incoming = new GrpcJsStreamCall(call);
        if (method.selfLimited === true) trackProgress(incoming.stream, parts.clock);
        takeStream(incoming);
      };
      return { path, method, type: 'serverStream', handle: handle as UntypedHandleCall, takeStream };
    }
    const take = unaryHandler(parts, method, handler);
    const handle: handleUnaryCall<Buffer, Buffer> = (call, callback) =>
      take(new GrpcJsUnaryCall(call, callback));
    return { path, method, type: 'unary', handle: handle as UntypedHandleCall, take };
  });
}
