/** A W3C trace context, in the form that OpenTelemetry's `propagation.inject` produces. */
export interface TraceContext {
  readonly traceparent?: string | undefined;
  readonly tracestate?: string | undefined;
}

/** The headers of a trace context. They have the same names as the fields of a pipeline operation. */
export type TraceHeaders = { readonly traceparent: string; readonly tracestate?: string };

/** gRPC rejects other characters in a header, and the W3C format doesn't require longer values to be forwarded. */
const HEADER = /^[ -~]{1,512}$/;

/** Drops the values that can't be sent, so that a malformed context from an upstream caller can't fail a call. */
export function traceHeaders(context: TraceContext | undefined): TraceHeaders | undefined {
  if (!isHeader(context?.traceparent)) return undefined;
  const { traceparent, tracestate } = context;
  return isHeader(tracestate) ? { traceparent, tracestate } : { traceparent };
}

function isHeader(value: unknown): value is string {
  return typeof value === 'string' && HEADER.test(value);
}
