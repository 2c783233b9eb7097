/**
 * The tracing interface that the rest of the node uses. A request that isn't sampled has no span, so code passes `Span | undefined`
 * explicitly and does no tracing work without one. Never put a value or an error message in a span, because messages can quote data.
 */

export type Attributes = Readonly<Record<string, string | number | boolean | undefined>>;

/** The W3C trace context of a request, as its sender provided it. It may be invalid. */
export interface TraceCarrier {
  readonly traceparent?: string | undefined;
  readonly tracestate?: string | undefined;
}

export interface SpanOptions {
  /** Defaults to `internal`. */
  readonly kind?: 'internal' | 'client' | 'server';
  /** In monotonic milliseconds. Defaults to the current time. */
  readonly startMs?: number;
  readonly attributes?: Attributes;
}

export interface Span {
  /** True if the operator allows keys in spans. */
  readonly recordsKeys: boolean;
  /** Returns the context that continues this span on another node. */
  context(): { readonly traceparent: string; readonly tracestate: string };
  /** Starts a child span. This span may have ended already. */
  child(name: string, options?: SpanOptions): Span;
  rename(name: string): void;
  /** Adds the attributes that aren't `undefined`. */
  set(attributes: Attributes): void;
  /** Ends the span, with an error status if `errorType` is set. Later calls do nothing. */
  end(errorType?: string): void;
}

export interface Tracer {
  /** Starts the server span of a client's request, or returns `undefined` if the request isn't sampled. */
  request(name: string, carrier: TraceCarrier, startMs: number): Span | undefined;
  /** Starts the server span of a peer's call, which the peer has sampled. Returns `undefined` if the context is invalid. */
  peerCall(name: string, carrier: TraceCarrier, startMs: number): Span | undefined;
}

/** Ends the span when the work settles. Returns `work` itself, so that tracing doesn't change the order of callbacks. */
export function endAfter<Result>(span: Span | undefined, work: Promise<Result>): Promise<Result> {
  if (span !== undefined) {
    work.then(
      () => span.end(),
      (error: unknown) => span.end(error instanceof Error ? error.name : '_OTHER'),
    );
  }
  return work;
}

/** Records the wait for a queued disk write, which includes the wait for its group commit to start. */
export function traceDiskWrite(parent: Span, stored: Promise<void> | undefined, sync: boolean): void {
  if (stored !== undefined) void endAfter(parent.child(sync ? 'fsync' : 'disk write'), stored);
}

/** Marks an operation that waits for another request's replica calls, and therefore has no spans for them. */
export const sharesWork: Attributes = { 'kindred.coalesced': true };
