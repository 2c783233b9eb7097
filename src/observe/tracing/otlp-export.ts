/** Exports spans over OTLP in batches. Import this module only if tracing is on, because it loads the OpenTelemetry SDK. */

import { type ChannelCredentials, credentials } from '@grpc/grpc-js';
import { DiagLogLevel, diag } from '@opentelemetry/api';
import { setGlobalErrorHandler } from '@opentelemetry/core';
import {
  defaultResource,
  detectResources,
  envDetector,
  type Resource,
  resourceFromAttributes,
} from '@opentelemetry/resources';
import { BatchSpanProcessor, type Span as SdkSpan, type SpanExporter } from '@opentelemetry/sdk-trace';
import type { Env } from '../../env/env.ts';
import type { Logger } from '../log.ts';
import { LogThrottle } from '../log-throttle.ts';
import { type RecordingOptions, RecordingTracer } from './recording-tracer.ts';
import type { Tracer } from './span.ts';
import type { TracingOptions } from './tracing-options.ts';

export interface Tracing {
  readonly tracer: Tracer;
  /** Exports the remaining spans. Never rejects, and gives up after `flushMsMax`. */
  close(): Promise<void>;
}

export interface ExportOptions extends TracingOptions, RecordingOptions {
  readonly node: string;
  readonly clusterId: string;
  readonly version: string;
}

const flushMsMax = 1_500;
const warningIntervalMs = 60_000;

/** The exporter reads its endpoint, headers, certificates, timeout and compression from the process's environment. */
export async function exportSpans(
  { env, log }: { readonly env: Env; readonly log: Logger },
  options: ExportOptions,
): Promise<Tracing> {
  const throttle = new LogThrottle(warningIntervalMs);
  let isRunning = false;
  const warn = (message: string): void => {
    // The SDK complains about a timeout of 0 even though `timeoutMillis` overrides it.
    if (options.timeoutMillis !== undefined && message.includes('_TIMEOUT is invalid')) return;
    if (!isRunning || throttle.allows('sdk', env.clock.monotonicMs())) log.warn(`OpenTelemetry: ${message}`);
  };
  // The SDK reports a malformed OTEL_RESOURCE_ATTRIBUTES only at the debug level.
  const debug = (message: string): void => {
    if (message.startsWith('EnvDetector failed')) warn(`ignoring OTEL_RESOURCE_ATTRIBUTES: ${message}`);
  };
  diag.setLogger({ error: warn, warn, debug, info: ignore, verbose: ignore }, DiagLogLevel.DEBUG);
  const exportFailed = (error: unknown): void => {
    if (!throttle.allows('export', env.clock.monotonicMs())) return;
    const { message, code } = error as { readonly message?: string; readonly code?: unknown };
    log.warn(
      { problem: message || String(code) },
      'could not export spans, so they were dropped; check the collector and OTEL_EXPORTER_OTLP_ENDPOINT',
    );
  };
  setGlobalErrorHandler(exportFailed);
  const processor = new BatchSpanProcessor({ exporter: await exporterOf(options), ...options.batching });
  const tracer = new RecordingTracer(
    {
      env,
      resource: resourceOf(options),
      instrumentationScope: { name: 'kindred', version: options.version },
      // The processor only reads the span.
      ended: (span) => processor.onEnd(span as SdkSpan),
    },
    options,
  );
  isRunning = true;
  const close = (): Promise<void> =>
    new Promise((resolve) => {
      const timer = env.timers.after(flushMsMax, () => {
        exportFailed(new Error(`the collector did not accept the last spans within ${flushMsMax} ms`));
        resolve();
      });
      void processor
        .shutdown()
        .catch(exportFailed)
        .then(() => {
          timer.cancel();
          resolve();
        });
    });
  return { tracer, close };
}

async function exporterOf({ protocol, endpoint, timeoutMillis }: TracingOptions): Promise<SpanExporter> {
  const config = timeoutMillis === undefined ? {} : { timeoutMillis };
  switch (protocol) {
    case 'http/protobuf':
      return new (await import('@opentelemetry/exporter-trace-otlp-proto')).OTLPTraceExporter(config);
    case 'http/json':
      return new (await import('@opentelemetry/exporter-trace-otlp-http')).OTLPTraceExporter(config);
    case 'grpc':
      return new (await import('@opentelemetry/exporter-trace-otlp-grpc')).OTLPTraceExporter({
        ...config,
        ...keepPort80(endpoint),
      });
  }
}

/** The gRPC exporter drops the port from `http://host:80`, and then connects to port 443. It keeps the port if there is no scheme. */
function keepPort80(endpoint = ''): { url?: string; credentials?: ChannelCredentials } {
  const url = /^http:\/\/([^/]+:80)(?:\/|$)/.exec(endpoint)?.[1];
  return url === undefined ? {} : { url, credentials: credentials.createInsecure() };
}

function resourceOf({ node, clusterId, version }: ExportOptions): Resource {
  const own = resourceFromAttributes({
    'service.name': 'kindred',
    'service.version': version,
    'service.instance.id': node,
    'kindred.cluster.id': clusterId,
  });
  return defaultResource()
    .merge(own)
    .merge(detectResources({ detectors: [envDetector] }));
}

function ignore(): void {}
