/** Tests the service configs in docs/reference/protocols.md against the automatic retries of two gRPC libraries. */

import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createChannel, createClient } from 'nice-grpc';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { KeyValueServiceDefinition, PutRequest, UpdateRequest } from '../../src/gen/kindred/v1/kv.ts';
import { root, runCommand } from '../../tools/command.ts';
import { ScriptedNode } from './scripted-node.ts';

const reads = join(root, 'docs/develop/service-config-reads.json');
const requestIds = join(root, 'docs/develop/service-config-request-ids.json');
const python = join(root, 'clients/python/.venv/bin/python');
const probe = join(import.meta.dirname, 'service_config_probe.py');

function putOf(bytes: number): PutRequest {
  return PutRequest.fromPartial({
    key: { key: Buffer.from('a') },
    value: { data: Buffer.alloc(bytes) },
    options: { requestId: Buffer.alloc(16, 1) },
  });
}

function updateOf({ key, options }: PutRequest): UpdateRequest {
  return UpdateRequest.fromPartial({ key, options });
}

const put = putOf(0);
/** The largest value that a bucket allows by default. */
const largePut = putOf(1 << 20);

let node: ScriptedNode;

beforeAll(async () => {
  node = await ScriptedNode.listen();
});

afterAll(() => node.close());

/** Makes one call with the service config, and returns `OK` or the name of the status code. */
type Call = (config: string, method: 'Get' | 'Put' | 'Update', put: PutRequest) => Promise<string>;

const typescript: Call = async (config, method, put) => {
  const channel = createChannel(node.address, undefined, {
    'grpc.service_config': readFileSync(config, 'utf8'),
    'grpc.per_rpc_retry_buffer_size': 5 << 20,
  });
  const client = createClient(KeyValueServiceDefinition, channel);
  try {
    if (method === 'Put') await client.put(put);
    else if (method === 'Update') await client.update(updateOf(put));
    else await client.get({ key: put.key });
    return 'OK';
  } catch (error) {
    return /[A-Z]+_?[A-Z]+/.exec((error as Error).message.replace(/^\S+ /, ''))?.[0] ?? String(error);
  } finally {
    channel.close();
  }
};

const pythonLibrary: Call = async (config, method, put) => {
  const folder = mkdtempSync(join(tmpdir(), 'kindred-probe-'));
  const message = join(folder, 'message');
  try {
    // A put request also parses as a get, because both have the key as their first field.
    writeFileSync(
      message,
      (method === 'Update' ? UpdateRequest.encode(updateOf(put)) : PutRequest.encode(put)).finish(),
    );
    const { stdout, output } = await runCommand(python, [probe, node.address, config, method, message]);
    return stdout.trim() || output;
  } finally {
    rmSync(folder, { recursive: true });
  }
};

interface MethodConfig {
  readonly name: readonly { readonly service: string; readonly method?: string }[];
  readonly timeout?: string;
  readonly retryPolicy?: object;
  readonly hedgingPolicy?: object;
}

const protos = join(root, 'proto/kindred/v1');
const methods = readdirSync(protos)
  .flatMap((file) => [...readFileSync(join(protos, file), 'utf8').matchAll(/^service (\w+) \{$(.*?)^\}/gms)])
  .flatMap(([, service, body = '']) =>
    [...body.matchAll(/^ +rpc (\w+)(.*?)[;{]/gms)].map(([, method = '', signature = '']) => ({
      service: `kindred.v1.${service}`,
      method,
      isStream: /\bstream /.test(signature),
    })),
  );

/** Returns the names of the methods whose entry in a service config passes `isWanted`. */
function methodsWith(config: string, isWanted: (entry: MethodConfig) => boolean): string[] {
  const entries: readonly MethodConfig[] = JSON.parse(readFileSync(config, 'utf8')).methodConfig;
  const names = entries.filter(isWanted).flatMap(({ name }) => name);
  return methods
    .filter(({ service, method }) =>
      names.some((one) => one.service === service && (one.method ?? method) === method),
    )
    .map(({ method }) => method)
    .sort();
}

test.for([reads, requestIds])('every unary method has a timeout, and no long stream does: %#', (config) => {
  const unary = methods.filter(({ isStream }) => !isStream).map(({ method }) => method);
  expect(unary).toEqual(expect.arrayContaining(['Update', 'Probe']));
  expect(methodsWith(config, ({ timeout }) => timeout !== undefined)).toEqual(
    [...unary, 'BatchGet', 'BatchWrite'].sort(),
  );
});

test('a config resends only reads, and writes that a node rejects if they are retried without a request ID', () => {
  const resent = (config: string) =>
    methodsWith(config, (entry) => 'retryPolicy' in entry || 'hedgingPolicy' in entry);
  expect(resent(reads).filter((method) => !/Get|List|Locate/.test(method))).toEqual([]);
  const writes = ['BatchWrite', 'Delete', 'Put', 'Revert', 'Touch', 'Transact', 'Update'];
  expect(resent(requestIds)).toEqual([...resent(reads), ...writes].sort());
});

const unavailable = { fail: { code: 'UNAVAILABLE' } } as const;

test('TypeScript (grpc-js) retries only the failures that the config lists', { tags: 'gate' }, () =>
  retries(typescript),
);

test('Python (grpcio) retries only the failures that the config lists', { tags: 'slow' }, async ({
  skip,
}) => {
  if (!existsSync(python)) {
    if (process.env['CONFORMANCE_CLIENTS'] === 'all')
      expect.fail('clients/python/run/setup has not been run');
    skip('clients/python/run/setup has not been run');
  }
  await retries(pythonLibrary);
});

async function retries(call: Call): Promise<void> {
  node.follow([unavailable, unavailable]);
  expect(await call(reads, 'Get', put)).toBe('OK');
  expect(node.received).toMatchObject([
    { method: 'Get', attemptsBefore: 0 },
    { method: 'Get', attemptsBefore: 1 },
    { method: 'Get', attemptsBefore: 2 },
  ]);

  node.follow([unavailable]);
  expect(await call(reads, 'Put', put)).toBe('UNAVAILABLE');
  expect(node.received).toMatchObject([{ method: 'Put', attemptsBefore: 0 }]);

  const requestId = Buffer.alloc(16, 1).toString('base64');
  node.follow([
    unavailable,
    { fail: { code: 'ABORTED', detail: { reason: 'REPLICA_FAILURE', outcome: 'UNKNOWN' } } },
  ]);
  expect(await call(requestIds, 'Put', put)).toBe('OK');
  expect(node.received).toMatchObject([
    { method: 'Put', requestId, attemptsBefore: 0 },
    { method: 'Put', requestId, attemptsBefore: 1 },
    { method: 'Put', requestId, attemptsBefore: 2 },
  ]);

  node.follow([unavailable]);
  expect(await call(reads, 'Update', put)).toBe('UNAVAILABLE');
  node.follow([unavailable]);
  expect(await call(requestIds, 'Update', put)).toBe('OK');
  expect(node.received).toMatchObject([
    { method: 'Update', requestId, attemptsBefore: 0 },
    { method: 'Update', requestId, attemptsBefore: 1 },
  ]);

  node.follow([unavailable]);
  expect(await call(requestIds, 'Put', largePut)).toBe('OK');
  expect(node.received).toHaveLength(2);

  node.follow([
    { fail: { code: 'RESOURCE_EXHAUSTED', detail: { reason: 'NODE_OVERLOADED', retryAfterMs: 300 } } },
  ]);
  expect(await call(requestIds, 'Put', put)).toBe('OK');
  // The server requests this delay in grpc-retry-pushback-ms.
  expect(Number(node.received[1]?.['afterMs'])).toBeGreaterThan(290);

  node.follow([
    { fail: { code: 'FAILED_PRECONDITION', detail: { reason: 'KEY_EXISTS', outcome: 'NOT_APPLIED' } } },
  ]);
  expect(await call(requestIds, 'Put', put)).toBe('FAILED_PRECONDITION');
  expect(node.received).toHaveLength(1);
}
