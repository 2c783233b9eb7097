import { expect, test } from 'vitest';
import { tracingOptions, type Variables } from './tracing-options.ts';

const on = { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://collector.invalid:4318' };

function read(variables: Variables) {
  const warnings: string[] = [];
  return { options: tracingOptions(variables, (warning) => warnings.push(warning)), warnings };
}

test.each<[Variables, boolean]>([
  [{}, false],
  [{ OTEL_SERVICE_NAME: 'store', OTEL_EXPORTER_OTLP_ENDPOINT: ' ' }, false],
  [on, true],
  [{ OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: 'https://collector.invalid/v1/traces' }, true],
  [{ OTEL_EXPORTER_OTLP_ENDPOINT: 'collector.invalid:4317', OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc' }, true],
  [{ ...on, OTEL_PROPAGATORS: 'tracecontext, Baggage' }, true],
  [{ OTEL_TRACES_EXPORTER: 'otlp' }, true],
  [{ ...on, OTEL_TRACES_EXPORTER: 'none' }, false],
  [{ ...on, OTEL_SDK_DISABLED: 'TRUE' }, false],
])('with %o, tracing is on: %s', (variables, isOn) => {
  expect(read(variables)).toEqual({ options: isOn ? expect.anything() : undefined, warnings: [] });
});

test('reads the sampler, the protocol and the batch settings', () => {
  const { options } = read({
    ...on,
    OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc',
    OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: 'http/json',
    OTEL_TRACES_SAMPLER: 'traceidratio',
    OTEL_TRACES_SAMPLER_ARG: '0.01',
    OTEL_BSP_MAX_QUEUE_SIZE: '10000',
  });
  expect(options).toMatchObject({
    protocol: 'http/json',
    sampling: { followsParent: false, ratio: 0.01 },
    batching: { maxQueueSize: 10_000, maxExportBatchSize: 512 },
  });
});

test.each([
  ['OTEL_SDK_DISABLED', 'yes'],
  ['OTEL_TRACES_EXPORTER', 'zipkin,otlp'],
  ['OTEL_EXPORTER_OTLP_PROTOCOL', 'http'],
  ['OTEL_TRACES_SAMPLER', 'xray'],
  ['OTEL_TRACES_SAMPLER_ARG', '1%'],
  ['OTEL_BSP_MAX_EXPORT_BATCH_SIZE', '0'],
  ['OTEL_BSP_SCHEDULE_DELAY', '5s'],
  ['OTEL_PROPAGATORS', 'tracecontext,b3'],
  ['OTEL_PROPAGATORS', 'none'],
])('warns about %s=%s, and uses the default', (name, value) => {
  expect(read({ ...on, OTEL_TRACES_SAMPLER: 'parentbased_traceidratio', [name]: value })).toEqual({
    options: read(on).options,
    warnings: [expect.stringContaining(name)],
  });
});

test('a timeout of 0 means no limit', () => {
  expect(read({ ...on, OTEL_BSP_EXPORT_TIMEOUT: '0', OTEL_EXPORTER_OTLP_TIMEOUT: '0' })).toMatchObject({
    options: { timeoutMillis: 2 ** 31 - 1, batching: { exportTimeoutMillis: 2 ** 31 - 1 } },
    warnings: [],
  });
});

test.each([
  ['grpc', 'unix:///run/otel.sock', true],
  ['grpc', 'unix:/run/otel.sock', false],
  ['grpc', 'unix://otel.sock', false],
  ['http/protobuf', 'unix:///run/otel.sock', false],
])('over %s, %s is a valid endpoint: %s', (protocol, endpoint, isValid) => {
  expect(read({ OTEL_EXPORTER_OTLP_PROTOCOL: protocol, OTEL_EXPORTER_OTLP_ENDPOINT: endpoint })).toEqual({
    options: isValid ? expect.anything() : undefined,
    warnings: isValid ? [] : [expect.stringContaining('not a valid URL')],
  });
});

test('an invalid endpoint turns tracing off, and is not logged', () => {
  const { options, warnings } = read({ OTEL_EXPORTER_OTLP_ENDPOINT: 'me:secret@collector.invalid:4318' });
  expect(options).toBeUndefined();
  expect(warnings).toEqual([expect.stringContaining('OTEL_EXPORTER_OTLP_ENDPOINT is not a valid URL')]);
  expect(warnings[0]).not.toContain('secret');
});
