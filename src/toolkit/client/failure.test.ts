import { once } from 'node:events';
import { createServer as createHttpServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { connect } from 'node:net';
import { Status as Code, ServerError } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { failureOf, useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';
import { serve } from '../../../test/support/fakes/scripted-s3.ts';
import {
  type ErrorDetail,
  ErrorReason,
  errorReasonFromJSON,
  WriteOutcome,
} from '../../gen/kindred/v1/types.ts';

const { node, run } = useScriptedNode();

test('a definite failure reports that nothing was written, the cause, and advice', async () => {
  node.failure = failureOf(Code.UNAVAILABLE, '1 is up: accept a weaker level', {
    reason: ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
    safeToRetry: true,
    required: 2,
    alive: 1,
    remedy: 'use-weaker-level',
  });
  const result = await run(['put', 'k', 'v']);
  expect(result.code).toBe(1);
  expect(result.err).toContain('1 is up: accept a weaker level [UNAVAILABLE, NOT_ENOUGH_REPLICAS');
  expect(result.err).toContain('2 required, 1 up');
  expect(result.err).toContain('NOT APPLIED');
  expect(result.err).toContain('--level one');
});

test('an unknown outcome exits with code 3 and prints the request ID for a safe retry', async () => {
  node.failure = failureOf(Code.DEADLINE_EXCEEDED, '1 of 2 responded in time', {
    reason: ErrorReason.ERROR_REASON_QUORUM_TIMEOUT,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN,
    required: 2,
    alive: 3,
    answered: 1,
    failures: [{ nodeId: 'n3', reason: ErrorReason.ERROR_REASON_QUORUM_TIMEOUT }],
  });
  const text = await run(['put', 'k', 'v']);
  const id = Buffer.from(node.asked.puts[0]?.options?.requestId ?? []).toString('hex');
  expect(text.code).toBe(3);
  expect(text.err).toContain('UNKNOWN');
  expect(text.err).toContain(`--request-id ${id}`);
  expect(text.err).toContain('n3: QUORUM_TIMEOUT');
  const json = await run(['delete', 'k', '--json']);
  expect(json.code).toBe(3);
  expect(json.json()).toMatchObject({
    error: {
      code: 'DEADLINE_EXCEEDED',
      reason: 'QUORUM_TIMEOUT',
      outcome: 'unknown',
      answered: 1,
      safeToRetry: false,
    },
  });
});

test.each([
  [Code.ABORTED, ErrorReason.ERROR_REASON_STORAGE_FAILED],
  [Code.ABORTED, ErrorReason.ERROR_REASON_DISK_FULL],
  [Code.UNAVAILABLE, ErrorReason.ERROR_REASON_NODE_DRAINING],
])('prints the request ID for any unknown outcome (%i, %i)', async (code, reason) => {
  node.failure = failureOf(code, 'it failed', { reason, writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN });
  const result = await run(['put', 'k', 'v']);
  const id = Buffer.from(node.asked.puts[0]?.options?.requestId ?? []).toString('hex');
  expect(result.code).toBe(3);
  expect(result.err).toContain(`--request-id ${id}`);
});

test.each(['put k v', 'delete k', 'touch k --never', 'update k --count 1'])(
  '`%s` with --request-id is not applied only if the failure covers earlier attempts',
  async (command) => {
    const args = [...command.split(' '), '--request-id', '1'.repeat(32)];
    const writeOutcome = WriteOutcome.WRITE_OUTCOME_NOT_APPLIED;
    node.failure = failureOf(Code.UNAUTHENTICATED, 'the token has expired', { writeOutcome });
    expect((await run(args)).code).toBe(3);
    const reason = ErrorReason.ERROR_REASON_TYPE_MISMATCH;
    node.failure = failureOf(Code.FAILED_PRECONDITION, 'the key has another type', { reason, writeOutcome });
    expect((await run(args)).code).toBe(1);
  },
);

test('errors use option names instead of request field names', async () => {
  const detail = { reason: ErrorReason.ERROR_REASON_INVALID_REQUEST, field: 'options.replicas' };
  node.failure = failureOf(Code.INVALID_ARGUMENT, 'options.replicas: must be 1 to 3', detail);
  const { err } = await run(['get', 'k', '--replicas', '9']);
  expect(err).toContain('error: --replicas: must be 1 to 3');
  expect(err).toContain('what to do: correct --replicas');
  const reason = ErrorReason.ERROR_REASON_BUCKET_UNKNOWN;
  node.failure = failureOf(Code.NOT_FOUND, 'no bucket "b": call ListBuckets to see the existing buckets', {
    reason,
  });
  const unknown = await run(['get', 'k']);
  expect(unknown.err).toContain('error: no bucket "b" [');
  expect(unknown.err).toContain('kindred buckets');
});

test('detects a port that is not a client port', async () => {
  const http = createHttpServer().listen(0, '127.0.0.1');
  await once(http, 'listening');
  try {
    const { port } = http.address() as AddressInfo;
    const result = await run(['put', 'k', 'v', '-e', `127.0.0.1:${port}`]);
    expect(result.code).toBe(1);
    expect(result.err).toContain(`127.0.0.1:${port} is not a client port`);
    expect(result.err).not.toContain('Resolution note');
  } finally {
    http.close();
  }
  node.failure = () => {
    throw new ServerError(
      Code.UNIMPLEMENTED,
      'The peer port does not implement /kindred.v1.KeyValueService/Put',
    );
  };
  expect((await run(['put', 'k', 'v'])).err).toContain(`${node.endpoint} is not a client port`);
});

test('a failure without a detail is "not applied" only if nothing was sent', async () => {
  node.failure = () => {
    throw new ServerError(Code.UNAVAILABLE, 'proxy lost its upstream');
  };
  expect((await run(['put', 'k', 'v'])).code).toBe(3);
  expect((await run(['get', 'k'])).code).toBe(1);
  const rejected = await run(['put', 'k', 'v', '-e', '127.0.0.1:1']);
  expect(rejected.code).toBe(1);
  expect(rejected.err).toContain('NOT APPLIED');
  expect(rejected.err).toContain('error: connection refused [UNAVAILABLE, CONNECTION; 127.0.0.1:1]');
  expect(rejected.err).toContain('is a node running at 127.0.0.1:1?');
});

test('a failure through a proxy names the proxy and explains how to bypass it', async () => {
  // grpc-js logs why it could not reach the proxy.
  using log = vi.spyOn(console, 'error').mockImplementation(() => undefined);
  vi.stubEnv('http_proxy', 'http://127.0.0.1:1');
  vi.stubEnv('no_proxy', '');
  vi.stubEnv('NO_PROXY', '');
  try {
    const { code, err } = await run(['get', 'k', '-e', '127.0.0.1:2']);
    expect(code).toBe(1);
    expect(err).toContain('(through the proxy 127.0.0.1:1 from $http_proxy)');
    expect(err).toContain('what to do: the call went through the HTTP proxy from $http_proxy.');
    expect(err).toContain('export no_proxy=127.0.0.1\n');
    expect(log.mock.calls).toEqual([[expect.stringContaining('Failed to connect to proxy 127.0.0.1:1')]]);
    for (const list of ['example.com,127.0.0.1', 'example.com, 127.0.0.1:2', '127.0.0.0/8', '*']) {
      vi.stubEnv('no_proxy', list);
      expect((await run(['get', 'k', '-e', '127.0.0.1:2'])).err).toContain(
        'is a node running at 127.0.0.1:2?',
      );
    }
  } finally {
    vi.unstubAllEnvs();
  }
});

test('a call goes through a proxy with its credentials', async () => {
  const tunnels: unknown[] = [];
  const proxy = createHttpServer().on('connect', ({ url, headers }, socket) => {
    tunnels.push([url, headers['proxy-authorization']]);
    socket.write('HTTP/1.1 200 OK\r\n\r\n', () => {
      const target = connect(Number(node.endpoint.split(':')[1]), '127.0.0.1');
      for (const end of [socket, target]) end.on('error', () => end.destroy());
      onTestFinished(() => void target.destroy());
      socket.pipe(target).pipe(socket);
    });
  });
  const { port } = await serve(proxy);
  vi.stubEnv('grpc_proxy', `http://ann:a%40b@127.0.0.1:${port}`);
  // An empty entry exempts nothing, and a domain matches only whole labels.
  vi.stubEnv('no_proxy', '7.0.0.1,');
  onTestFinished(() => void vi.unstubAllEnvs());
  expect((await run(['put', 'k', 'v'])).code).toBe(0);
  expect(tunnels).toEqual([[node.endpoint, `Basic ${btoa('ann:a@b')}`]]);
});

test('suggested commands reach the same key', async () => {
  const reason = ErrorReason.ERROR_REASON_CONFLICT;
  node.failure = failureOf(Code.ABORTED, 'two versions', { reason });
  const { err } = await run(['get', "ann's cart", '--bucket', 'carts', '--on-conflict', 'fail']);
  expect(err).toContain(`resolve the siblings: kindred resolve "ann's cart" --bucket carts\n`);
});

test('a node without the method is reported as an earlier release', async () => {
  node.failure = () => {
    throw new ServerError(Code.UNIMPLEMENTED, 'The server does not implement the method');
  };
  expect((await run(['update', 'k', '--count', '1'])).err).toContain(
    'what to do: that node runs an earlier release',
  );
});

test.each<[string, Code, string, Partial<ErrorDetail>, RegExp | undefined]>([
  ['TYPE_MISMATCH', Code.FAILED_PRECONDITION, '', {}, /first: kindred delete k --bucket b$/],
  ['CONFLICT', Code.FAILED_PRECONDITION, '', { remedy: 'read-again' }, /^read the current value/],
  [
    'NOT_ENOUGH_REPLICAS',
    Code.UNAVAILABLE,
    '',
    { remedy: 'use-weaker-level' },
    /--level local-quorum if the bucket spans regions.*otherwise --level one/,
  ],
  ['NOT_ENOUGH_REPLICAS', Code.UNAVAILABLE, '', { remedy: 'wait' }, /and start them$/],
  ['NOT_ENOUGH_REPLICAS', Code.UNAVAILABLE, '', { region: 'us', remedy: 'wait' }, /and start them$/],
  ['CONTEXT_NOT_REACHED', Code.UNAVAILABLE, '', {}, /^check which nodes are down/],
  [
    'OPERATION_RUNNING',
    Code.FAILED_PRECONDITION,
    'running: repair-7@n2. Wait',
    {},
    /it: kindred repair --cancel$/,
  ],
  [
    'OPERATION_RUNNING',
    Code.FAILED_PRECONDITION,
    'running: delete-7@db.2. Wait',
    {},
    /it: kindred delete --cancel delete-7@db\.2$/,
  ],
  ['OPERATION_RUNNING', Code.FAILED_PRECONDITION, '', {}, undefined],
  ['INVALID_REQUEST', Code.INVALID_ARGUMENT, '', { field: 'range.bucket' }, /^correct --bucket$/],
  [
    'NODE_OVERLOADED',
    Code.RESOURCE_EXHAUSTED,
    '',
    { remedy: 'use-other-node' },
    /later, or use another node$/,
  ],
  ['NODE_OVERLOADED', Code.RESOURCE_EXHAUSTED, '', { remedy: 'wait' }, /^try again later$/],
  ['NODE_DRAINING', Code.UNAVAILABLE, '', {}, /^use another node/],
  ['NODE_DRAINING', Code.UNAVAILABLE, 'Start n2, n3', { remedy: 'wait' }, undefined],
  ['OPERATION_UNKNOWN', Code.NOT_FOUND, '', {}, undefined],
  ['WRITER_EXPIRED', Code.FAILED_PRECONDITION, '', {}, undefined],
  ['TOO_LARGE', Code.RESOURCE_EXHAUSTED, 'the quota is used up', {}, undefined],
  ['INVALID_REQUEST', Code.INVALID_ARGUMENT, '', { field: 'settings' }, undefined],
  ['INVALID_REQUEST', Code.INVALID_ARGUMENT, '', { field: 'name' }, /^correct NAME$/],
  [
    'INVALID_REQUEST',
    Code.INVALID_ARGUMENT,
    '',
    { field: 'condition', remedy: 'use-linearizable-bucket' },
    /kindred bucket create NAME --set conflict_policy=linearizable/,
  ],
  [
    'REQUEST_FORGOTTEN',
    Code.ABORTED,
    '',
    { writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN },
    /^read the key.*kindred get k --bucket b$/,
  ],
])('gives applicable advice for %s (%i %s %j)', async (name, code, message, detail, expected) => {
  const reason = errorReasonFromJSON(`ERROR_REASON_${name}`);
  node.failure = failureOf(code, message, {
    reason,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
    ...detail,
  });
  const { err } = await run(['put', 'k', 'v', '--bucket', 'b']);
  expect(err).toContain(name);
  expect(/what to do: (.*)/.exec(err)?.[1]).toEqual(expected && expect.stringMatching(expected));
});
