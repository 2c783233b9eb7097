/**
 * Records spans in the form that OpenTelemetry's exporters read. The SDK's own tracer isn't used, because it
 * creates several objects before it makes the sampling decision. Its start times also have only millisecond
 * precision, and most of these spans are shorter than a millisecond.
 */

import {
  type HrTime,
  type SpanContext,
  SpanKind,
  type SpanStatus,
  SpanStatusCode,
  TraceFlags,
} from '@opentelemetry/api';
import { millisToHrTime, TraceState } from '@opentelemetry/core';
import { RandomIdGenerator, type ReadableSpan } from '@opentelemetry/sdk-trace';
import type { Env } from '../../env/env.ts';
import { isTraceparent, Sampler } from './sampler.ts';
import type { Attributes, Span, SpanOptions, TraceCarrier, Tracer } from './span.ts';
import type { Sampling } from './tracing-options.ts';

export interface RecordingDependencies extends Pick<ReadableSpan, 'resource' | 'instrumentationScope'> {
  readonly env: Pick<Env, 'clock' | 'random'>;
  readonly ended: (span: ReadableSpan) => void;
}

export interface RecordingOptions {
  readonly sampling: Sampling;
  readonly recordKeys: boolean;
  /** The Unix time in milliseconds at which the monotonic clock was 0. */
  readonly originMs: number;
}

/** The state that all spans of one request share on this node. */
interface Trace {
  readonly deps: RecordingDependencies;
  readonly recordsKeys: boolean;
  readonly originMs: number;
  readonly traceId: string;
  readonly traceState: TraceState | undefined;
}

const ids = new RandomIdGenerator();
const kinds = { internal: SpanKind.INTERNAL, client: SpanKind.CLIENT, server: SpanKind.SERVER };
const unset: SpanStatus = { code: SpanStatusCode.UNSET };
const failed: SpanStatus = { code: SpanStatusCode.ERROR };
const none: never[] = [];
/** A larger difference between the two clocks means that the wall clock was adjusted. */
const driftMsMax = 5;

export class RecordingTracer implements Tracer {
  readonly #deps: RecordingDependencies;
  readonly #sampler: Sampler;
  readonly #recordKeys: boolean;
  #originMs: number;

  constructor(dependencies: RecordingDependencies, { sampling, recordKeys, originMs }: RecordingOptions) {
    this.#deps = dependencies;
    this.#sampler = new Sampler(dependencies.env.random, sampling);
    this.#recordKeys = recordKeys;
    this.#originMs = originMs;
  }

  request(name: string, carrier: TraceCarrier, startMs: number): Span | undefined {
    const { traceparent } = carrier;
    const parent = isTraceparent(traceparent) ? traceparent : undefined;
    if (!this.#sampler.samples(parent)) return undefined;
    return this.#start(name, parent, parent && carrier.tracestate, startMs);
  }

  peerCall(name: string, { traceparent, tracestate }: TraceCarrier, startMs: number): Span | undefined {
    return isTraceparent(traceparent) ? this.#start(name, traceparent, tracestate, startMs) : undefined;
  }

  #start(name: string, parent: string | undefined, tracestate: string | undefined, startMs: number): Span {
    const trace: Trace = {
      deps: this.#deps,
      recordsKeys: this.#recordKeys,
      originMs: this.#currentOriginMs(),
      traceId: parent === undefined ? ids.generateTraceId() : copyOf(parent.slice(3, 35)),
      // The parser drops invalid entries and limits the total length.
      traceState: tracestate ? new TraceState(copyOf(tracestate.slice(0, 1_024))) : undefined,
    };
    const remote = parent === undefined ? undefined : contextOf(trace, copyOf(parent.slice(36, 52)), true);
    return new RecordedSpan(trace, remote, name, { kind: 'server', startMs });
  }

  #currentOriginMs(): number {
    const { clock } = this.#deps.env;
    const observedMs = clock.wallMicros() / 1000 - clock.monotonicMs();
    // If the process was paused between the two readings, the next request corrects the origin again.
    if (Math.abs(observedMs - this.#originMs) > driftMsMax) this.#originMs = observedMs + 0.5;
    return this.#originMs;
  }
}

/**
 * Copies a substring, which would otherwise keep its parent string in memory. The trace fields of a pipeline
 * operation can be megabytes long.
 */
function copyOf(text: string): string {
  return Buffer.from(text).toString();
}

function contextOf({ traceId, traceState }: Trace, spanId: string, isRemote: boolean): SpanContext {
  const context = { traceId, spanId, traceFlags: TraceFlags.SAMPLED, isRemote };
  return traceState === undefined ? context : { ...context, traceState };
}

class RecordedSpan implements Span {
  readonly #trace: Trace;
  readonly #parent: SpanContext | undefined;
  readonly #context: SpanContext;
  readonly #kind: SpanKind;
  readonly #startMs: number;
  readonly #attributes: Record<string, string | number | boolean> = {};
  #name: string;
  #isEnded = false;

  constructor(trace: Trace, parent: SpanContext | undefined, name: string, options: SpanOptions = {}) {
    this.#trace = trace;
    this.#parent = parent;
    this.#context = contextOf(trace, ids.generateSpanId(), false);
    this.#kind = kinds[options.kind ?? 'internal'];
    this.#startMs = options.startMs ?? trace.deps.env.clock.monotonicMs();
    this.#name = name;
    if (options.attributes !== undefined) this.set(options.attributes);
  }

  get recordsKeys(): boolean {
    return this.#trace.recordsKeys;
  }

  context(): ReturnType<Span['context']> {
    const { traceId, spanId, traceState } = this.#context;
    return { traceparent: `00-${traceId}-${spanId}-01`, tracestate: traceState?.serialize() ?? '' };
  }

  child(name: string, options?: SpanOptions): Span {
    return new RecordedSpan(this.#trace, this.#context, name, options);
  }

  rename(name: string): void {
    this.#name = name;
  }

  set(attributes: Attributes): void {
    if (this.#isEnded) return;
    for (const name in attributes) {
      const value = attributes[name];
      if (value !== undefined) this.#attributes[name] = value;
    }
  }

  end(errorType?: string): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    if (errorType !== undefined) this.#attributes['error.type'] = errorType;
    const { deps, originMs } = this.#trace;
    const endMs = deps.env.clock.monotonicMs();
    const timeOf = (monotonicMs: number): HrTime => millisToHrTime(originMs + monotonicMs);
    const context = this.#context;
    deps.ended({
      name: this.#name,
      kind: this.#kind,
      spanContext: () => context,
      // The exporters accept `undefined` for a root span.
      parentSpanContext: this.#parent as SpanContext,
      startTime: timeOf(this.#startMs),
      endTime: timeOf(endMs),
      duration: millisToHrTime(endMs - this.#startMs),
      status: errorType === undefined ? unset : failed,
      attributes: this.#attributes,
      links: none,
      events: none,
      ended: true,
      resource: deps.resource,
      instrumentationScope: deps.instrumentationScope,
      droppedAttributesCount: 0,
      droppedEventsCount: 0,
      droppedLinksCount: 0,
    });
  }
}
