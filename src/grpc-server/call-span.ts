/** The server span of a client's call. See https://opentelemetry.io/docs/specs/semconv/rpc/grpc/. */

import { type StatusObject, status } from '@grpc/grpc-js';
import { type ErrorDetail, WriteOutcome } from '../gen/kindred/v1/types.ts';
import type { Attributes, Span, TraceCarrier, Tracer } from '../observe/tracing/span.ts';
import { detailsTrailer, errorDetailOf } from './error-detail.ts';
import type { IncomingCall } from './incoming-call.ts';
import { reasonText } from './status.ts';
import { codeText } from './status-code.ts';

/** The codes that the semantic conventions treat as errors of the server. The other codes describe a problem with the request. */
const serverErrors: ReadonlySet<number> = new Set([
  status.UNKNOWN,
  status.DEADLINE_EXCEEDED,
  status.UNIMPLEMENTED,
  status.INTERNAL,
  status.UNAVAILABLE,
  status.DATA_LOSS,
]);

const writeOutcomes: Readonly<Record<number, string>> = {
  [WriteOutcome.WRITE_OUTCOME_NOT_APPLIED]: 'not_applied',
  [WriteOutcome.WRITE_OUTCOME_UNKNOWN]: 'unknown',
};

/** Returns `undefined` if the call isn't sampled. `method` is a full name, such as `kindred.v1.KeyValueService/Get`. */
export function startCallSpan(
  tracer: Tracer | undefined,
  method: string,
  carrier: TraceCarrier & Pick<IncomingCall, 'protocol' | 'tracer'>,
  arrivedMs: number,
): Span | undefined {
  const span = tracer && (carrier.tracer ?? tracer).request(method, carrier, arrivedMs);
  span?.set({ 'rpc.system.name': carrier.protocol ?? 'grpc', 'rpc.method': method });
  return span;
}

/** Records the time from a call's arrival until now. */
export function traceQueue(span: Span | undefined, arrivedMs: number): void {
  span?.child('queue', { startMs: arrivedMs }).end();
}

export function endCallSpan(span: Span | undefined, code: number, detail?: ErrorDetail): void {
  if (span === undefined) return;
  span.set({ 'rpc.response.status_code': codeText(code), ...failureAttributes(detail) });
  span.end(serverErrors.has(code) ? codeText(code) : undefined);
}

/** Like `endCallSpan`, for a status that is already encoded. */
export function failCallSpan(span: Span | undefined, { code, metadata }: StatusObject): void {
  if (span === undefined) return;
  endCallSpan(span, code, errorDetailOf(metadata.get(detailsTrailer)[0] as Buffer | undefined));
}

/** Describes a failure without its message, which can quote a key or a value. */
export function failureAttributes(detail: ErrorDetail | undefined): Attributes {
  return {
    'kindred.error.reason': detail && reasonText(detail.reason),
    'kindred.write.outcome': detail && writeOutcomes[detail.writeOutcome],
  };
}
