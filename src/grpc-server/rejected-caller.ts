/** Answers every call on a connection that was refused with the reason of the refusal. */

import type { StatusObject } from '@grpc/grpc-js';
import type { RequestHead } from '../http2/request-head.ts';
import type { ServeStream } from '../http2/server-connection.ts';
import { failureBlock } from './failure-block.ts';
import { previousAttemptsHeader } from './incoming-call.ts';

/** The status of a call to `path`. `isRetry`: the client's gRPC library sent it before, by itself. */
export type RejectCaller = (path: string, isRetry: boolean) => StatusObject;

export function rejectedCalls(reject: RejectCaller): ServeStream {
  return (stream, head) => stream.respond(failureBlock(reject(head.path, isRetry(head))), true);
}

function isRetry({ fields }: RequestHead): boolean {
  return fields.some(({ name, value }) => name === previousAttemptsHeader && Number(value) > 0);
}
