/**
 * Reads the standard variables that the OpenTelemetry exporters don't read themselves. See
 * https://opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables/.
 */

export type Variables = Readonly<Record<string, string | undefined>>;

const protocols = ['http/protobuf', 'http/json', 'grpc'] as const;
const samplers = [
  'parentbased_always_on',
  'parentbased_always_off',
  'parentbased_traceidratio',
  'always_on',
  'always_off',
  'traceidratio',
] as const;

export interface Sampling {
  /** True if a caller's sampling decision overrides `ratio`. */
  readonly followsParent: boolean;
  /** The fraction of requests to sample, from 0 to 1. */
  readonly ratio: number;
}

export interface TracingOptions {
  readonly protocol: (typeof protocols)[number];
  readonly endpoint: string | undefined;
  /** Overrides the timeout that the exporter reads itself. */
  readonly timeoutMillis: number | undefined;
  readonly sampling: Sampling;
  readonly batching: {
    readonly scheduledDelayMillis: number;
    readonly exportTimeoutMillis: number;
    readonly maxQueueSize: number;
    readonly maxExportBatchSize: number;
  };
}

/** Returns `undefined` if tracing is off. Calls `warn` for each invalid value. */
export function tracingOptions(
  variables: Variables,
  warn: (message: string) => void,
): TracingOptions | undefined {
  const read = new VariableReader(variables, warn);
  if (read.choice('OTEL_SDK_DISABLED', ['false', 'true']) === 'true') return undefined;
  const endpointName = read.exporterName('ENDPOINT');
  const endpoint = read.text(endpointName);
  const exporters = read.list('OTEL_TRACES_EXPORTER');
  const unsupported = exporters?.find((name) => name !== 'otlp' && name !== 'none');
  if (unsupported !== undefined)
    warn(`ignoring "${unsupported}" in OTEL_TRACES_EXPORTER: Kindred supports only otlp and none`);
  if (exporters === undefined ? endpoint === undefined : !exporters.includes('otlp')) return undefined;
  const protocol = read.choice(read.exporterName('PROTOCOL'), protocols);
  // An exporter would replace an invalid endpoint with its default address. Don't log the value, which may contain a password.
  if (endpoint !== undefined && !isEndpoint(endpoint, protocol)) {
    warn(
      `tracing is off because ${endpointName} is not a valid URL; use a URL such as http://collector:4318`,
    );
    return undefined;
  }
  // A node calls no other service for a request, so it has nowhere to send baggage.
  if (read.list('OTEL_PROPAGATORS')?.some((name) => name !== 'tracecontext' && name !== 'baggage'))
    warn(
      'ignoring OTEL_PROPAGATORS: Kindred always uses W3C Trace Context, so callers must send a traceparent header',
    );
  // A timeout of 0 means no limit. The SDK doesn't support that, so it gets the longest delay that a timer accepts.
  return {
    protocol,
    endpoint,
    timeoutMillis: read.text(read.exporterName('TIMEOUT')) === '0' ? countMax : undefined,
    sampling: samplingOf(read),
    batching: {
      scheduledDelayMillis: read.count('OTEL_BSP_SCHEDULE_DELAY', 5_000, 0),
      exportTimeoutMillis: read.count('OTEL_BSP_EXPORT_TIMEOUT', 30_000, 0) || countMax,
      maxQueueSize: read.count('OTEL_BSP_MAX_QUEUE_SIZE', 2_048, 1),
      maxExportBatchSize: read.count('OTEL_BSP_MAX_EXPORT_BATCH_SIZE', 512, 1),
    },
  };
}

function isEndpoint(text: string, protocol: TracingOptions['protocol']): boolean {
  if (text.startsWith('unix:/')) return protocol === 'grpc' && text.startsWith('unix:///');
  // A gRPC endpoint may omit the scheme.
  const url = protocol === 'grpc' && !text.includes('://') ? `https://${text}` : text;
  return /^https?:\/\//.test(url) && URL.canParse(url);
}

function samplingOf(read: VariableReader): Sampling {
  const sampler = read.choice('OTEL_TRACES_SAMPLER', samplers);
  const followsParent = sampler.startsWith('parentbased_');
  if (sampler.endsWith('traceidratio'))
    return { followsParent, ratio: read.ratio('OTEL_TRACES_SAMPLER_ARG') };
  return { followsParent, ratio: sampler.endsWith('_on') ? 1 : 0 };
}

const countMax = 2 ** 31 - 1;

class VariableReader {
  readonly #variables: Variables;
  readonly #warn: (message: string) => void;

  constructor(variables: Variables, warn: (message: string) => void) {
    this.#variables = variables;
    this.#warn = warn;
  }

  /** An empty variable counts as unset. */
  text(name: string): string | undefined {
    return this.#variables[name]?.trim() || undefined;
  }

  list(name: string): string[] | undefined {
    return this.text(name)
      ?.toLowerCase()
      .split(/\s*,\s*/);
  }

  /** Returns the name of an exporter variable. The variant for traces takes precedence over the general one. */
  exporterName(suffix: string): string {
    const specific = `OTEL_EXPORTER_OTLP_TRACES_${suffix}`;
    return this.text(specific) === undefined ? `OTEL_EXPORTER_OTLP_${suffix}` : specific;
  }

  /** The first choice is the default. */
  choice<Choice extends string>(name: string, choices: readonly [Choice, ...Choice[]]): Choice {
    const parse = (text: string): Choice | undefined => choices.find((each) => each === text.toLowerCase());
    return this.#parsed(name, choices[0], `one of ${choices.join(', ')}`, parse);
  }

  count(name: string, fallback: number, min: number): number {
    return this.#parsed(name, fallback, `an integer from ${min} to ${countMax}`, (text) =>
      /^\d+$/.test(text) && Number(text) >= min && Number(text) <= countMax ? Number(text) : undefined,
    );
  }

  ratio(name: string): number {
    return this.#parsed(name, 1, 'a number from 0 to 1', (text) =>
      Number(text) >= 0 && Number(text) <= 1 ? Number(text) : undefined,
    );
  }

  #parsed<Value>(
    name: string,
    fallback: Value,
    expected: string,
    parse: (text: string) => Value | undefined,
  ): Value {
    const text = this.text(name);
    if (text === undefined) return fallback;
    const value = parse(text);
    if (value === undefined) this.#warn(`${name} must be ${expected}, but is "${text}"; using ${fallback}`);
    return value ?? fallback;
  }
}
