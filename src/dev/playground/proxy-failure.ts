/** Reports that no node served a proxied request, in the error format of the request's protocol. */

import type { IncomingHttpHeaders, ServerResponse } from 'node:http';
import { status } from '@grpc/grpc-js';
import { RpcError } from '../../grpc-server/rpc-error.ts';
import { endCall, protocolOf } from '../../http-api/connect-protocols.ts';
import { Rejection, sendProblem } from '../../http-api/problem.ts';

const frameHeaderBytes = 5;
/** The flags of the last frame in gRPC-Web and in Connect. */
const endFlags = 0x80 | 0x02;

export function sendNotApplied(response: ServerResponse, problem: string): void {
  sendFailure(response, new Rejection(503, problem));
}

/** The code is ABORTED, because clients retry UNAVAILABLE automatically. */
export function sendUnknownOutcome(response: ServerResponse, problem: string): void {
  sendFailure(response, new RpcError(status.ABORTED, `${problem}; the request may have been applied`));
}

export function sendFailure(response: ServerResponse, error: RpcError): void {
  const request = response.req;
  if (!request.complete) response.setHeader('connection', 'close');
  const protocol = request.url?.startsWith('/kindred.') === true ? protocolOf(request) : undefined;
  if (protocol === undefined) sendProblem(response, error);
  else endCall(response, protocol, error);
}

/** Ends a response whose node has gone away. Streams end cleanly, so that a browser resumes them without logging an error. */
export function endBrokenResponse(
  response: ServerResponse,
  headers: IncomingHttpHeaders,
  frames: FrameCounter,
  { problem, isRead }: { readonly problem: string; readonly isRead: boolean },
): void {
  const protocol = protocolOf(response.req);
  const hasFrames =
    protocol !== undefined && protocol.kind !== 'connect-unary' && headers['content-length'] === undefined;
  if (headers['content-type']?.startsWith('text/event-stream') === true) response.end();
  else if (!hasFrames || !frames.isAtBoundary) response.destroy();
  else if (frames.hasEnded) response.end();
  else endCall(response, protocol, new RpcError(isRead ? status.UNAVAILABLE : status.ABORTED, problem));
}

/** Follows the length prefixes of a gRPC-Web or Connect stream, without keeping its messages. */
export class FrameCounter {
  hasEnded = false;
  #header: number[] = [];
  #bytesLeft = 0;

  get isAtBoundary(): boolean {
    return this.#header.length === 0 && this.#bytesLeft === 0;
  }

  add(chunk: Buffer): void {
    for (let at = 0; at < chunk.length; ) {
      const skipped = Math.min(this.#bytesLeft, chunk.length - at);
      this.#bytesLeft -= skipped;
      at += skipped;
      if (at === chunk.length || this.#header.push(chunk.readUInt8(at++)) < frameHeaderBytes) continue;
      this.hasEnded = ((this.#header[0] ?? 0) & endFlags) !== 0;
      this.#bytesLeft = Buffer.from(this.#header).readUInt32BE(1);
      this.#header = [];
    }
  }
}
