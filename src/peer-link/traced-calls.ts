/** Adds spans to both sides of a peer call. Only the calls of sampled requests carry a trace context. */

import type { Clock } from '../env/env.ts';
import { AskOwner_Step, Origin, ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import { type Span, type Tracer, traceDiskWrite } from '../observe/tracing/span.ts';
import type { CallOutcome } from './call-outcome.ts';
import type { CallBody, CallName, ReplyBody } from './peer-calls.ts';
import type { PeerLink } from './peer-link.ts';
import type { PeerCallHandler, PeerCallHandlers, PeerResponse } from './served-calls.ts';

type Link = Pick<PeerLink, 'call'>;

/** Returns a link that records each call to `node` as a child of `parent`, or `link` itself if there is no parent. */
export function tracedLink(link: Link, node: string, parent: Span | undefined): Link {
  if (parent === undefined) return link;
  return {
    call(body, timeoutMs, callback, mapVersion) {
      const name = spanNameOf(body);
      const span = parent.child(name, { kind: 'client' });
      span.set({ 'rpc.system.name': 'kindred', 'rpc.method': name, 'kindred.peer': node });
      if (body.$case === 'read') span.set({ 'kindred.digest_only': body.value.digestOnly });
      const responded = (outcome: CallOutcome): void => {
        span.end(errorOfOutcome(outcome));
        callback(outcome);
      };
      link.call(body, timeoutMs, responded, mapVersion, span.context());
    },
  };
}

type Handler = PeerCallHandler<CallBody['value'], PeerResponse>;

/**
 * Wraps the handlers so that they record a span for each call that carries a trace context. Returns
 * `handlers` unchanged if tracing is off.
 */
export function tracedHandlers(
  handlers: PeerCallHandlers,
  clock: Clock,
  tracer: Tracer | undefined,
): PeerCallHandlers {
  if (tracer === undefined) return handlers;
  const traced =
    ($case: CallName, handle: Handler): Handler =>
    (value, context) => {
      if (context.trace === undefined) return handle(value, context);
      const body = { $case, value } as CallBody;
      const name = spanNameOf(body);
      const span = tracer.peerCall(name, context.trace, clock.monotonicMs());
      if (span === undefined) return handle(value, context);
      span.set({ 'rpc.system.name': 'kindred', 'rpc.method': name, 'kindred.peer': context.node });
      return serve(span, body, () => handle(value, { ...context, span }));
    };
  const entries = Object.entries(handlers) as [CallName, Handler][];
  return Object.fromEntries(
    entries.map(([name, handle]) => [name, traced(name, handle)]),
  ) as unknown as PeerCallHandlers;
}

function serve(span: Span, body: CallBody, handle: () => ReturnType<Handler>): ReturnType<Handler> {
  const failed = (error: unknown): void => span.end(error instanceof Error ? error.name : '_OTHER');
  const responded = (response: PeerResponse): void => {
    if (!('after' in response)) {
      span.end(errorOfReply(response));
      return;
    }
    // Acceptors fsync every write.
    traceDiskWrite(
      span,
      response.after,
      (body.$case !== 'merge' && body.$case !== 'relay') || body.value.sync,
    );
    response.after.then(() => responded(response.reply), failed);
  };
  try {
    const response = handle();
    if (response instanceof Promise) response.then(responded, failed);
    else responded(response);
    return response;
  } catch (error) {
    failed(error);
    throw error;
  }
}

function spanNameOf(body: CallBody): string {
  switch (body.$case) {
    case 'merge':
      return body.value.origin === Origin.ORIGIN_WRITE ? 'replica/write' : 'replica/repair';
    case 'keepHint':
      return 'replica/hint';
    case 'forwarded':
      return 'coordinator/forward';
    case 'leadKey':
      return 'leader/forward';
    case 'askOwner':
      return body.value.step === AskOwner_Step.STEP_SHOW ? 'acceptor/read' : 'acceptor/write';
    default:
      return `replica/${body.$case}`;
  }
}

function errorOfOutcome(outcome: CallOutcome): string | undefined {
  if (outcome.kind === 'reply') return errorOfReply(outcome.reply);
  return (outcome.kind === 'not-sent' ? outcome.reason : outcome.kind).replaceAll('-', '_').toUpperCase();
}

function errorOfReply(reply: ReplyBody): string | undefined {
  if (reply.$case !== 'error') return undefined;
  const known = Object.entries(ReplicaError_Kind).find(([, kind]) => kind === reply.value.kind);
  return known?.[0].replace('KIND_', '') ?? '_OTHER';
}
