/** Replaces the part of a grpc-js call that reads requests with a `MessageIntake`, on both HTTP/2 implementations. */

import type { Duplex } from 'node:stream';
import type { Metadata, ServerInterceptingCall, ServerInterceptor, StatusObject } from '@grpc/grpc-js';
import { nobody, previousAttemptsHeader, type RejectUnread } from '../incoming-call.ts';
import { hasReceivedRequest, intakes, metadataBytes, type OneRequest } from './grpc-js-call.ts';
import { GrpcJsStream } from './grpc-js-stream.ts';
import { type IntakeDependencies, MessageIntake } from './message-intake.ts';

/** Private members of a grpc-js call. No streaming call works if one is removed, so the server's tests fail. */
interface CallInternals {
  readonly stream: Duplex & { readonly session?: object };
  readonly metadata: Metadata;
  readonly incomingEncoding: string;
  readonly listener: {
    onReceiveMessage(message: Buffer | OneRequest): void;
    onReceiveHalfClose(): void;
  };
  checkCancelled(): boolean;
  handleDataFrame(bytes: Buffer): void;
  handleEndEvent(): void;
  startRead(): void;
  sendStatus(status: StatusObject): void;
}

export function intakeInterceptor(
  dependencies: IntakeDependencies,
  rejectUnread: RejectUnread,
): ServerInterceptor {
  return ({ path, requestStream: isStream, responseStream }, intercepted) => {
    // Thousands of streams can open in one iteration of the event loop.
    if (isStream || responseStream) dependencies.env.checkYoungGeneration?.(0);
    const call = intercepted as unknown as CallInternals;
    const { stream, metadata } = call;
    const header = (name: string): string | undefined => metadata.get(name).join(',') || undefined;
    const intake = new MessageIntake(dependencies, {
      connection: stream.session ?? nobody,
      isStream,
      encoding: call.incomingEncoding,
      headerBytes: metadataBytes(metadata),
      isCancelled: () => call.checkCancelled(),
      unreadBytes: () => stream.readableLength,
      credit: (bytes) => (stream instanceof GrpcJsStream ? stream.credit(bytes) : stream.resume()),
      message: (bytes) => call.listener.onReceiveMessage(isStream ? bytes : [bytes]),
      halfClosed: () => call.listener.onReceiveHalfClose(),
      reject(code, details, isOverloaded) {
        const isRetry = Number(header(previousAttemptsHeader)) > 0;
        const carrier = { traceparent: header('traceparent'), tracestate: header('tracestate') };
        const followsOthers = hasReceivedRequest(stream);
        call.sendStatus(rejectUnread({ path, isRetry, followsOthers, code, details, isOverloaded, carrier }));
      },
    });
    intakes.set(stream, intake);
    call.startRead = () => intake.read();
    stream.once('close', () => intake.close());
    if (stream instanceof GrpcJsStream) stream.intake = intake;
    else {
      // node:http2 returns credit for whatever is read from the stream.
      call.handleDataFrame = (bytes) => intake.body(bytes) || stream.pause();
      call.handleEndEvent = () => intake.halfClosed();
      // A paused stream still receives a whole window. An enlarged window applies to every stream of its connection.
      const { push } = stream;
      stream.push = (bytes) => {
        const hasRoom = push.call(stream, bytes);
        if (stream.readableLength > 0) intake.count();
        return hasRoom;
      };
    }
    return intercepted as ServerInterceptingCall;
  };
}
