import { once } from 'node:events';
import { createServer } from 'node:http2';
import type { AddressInfo } from 'node:net';
import { Status as Code, ServerError } from 'nice-grpc';
import { expect, onTestFinished, test, vi } from 'vitest';
import { failureOf, found, useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';
import { ErrorReason, WriteOutcome } from '../../gen/kindred/v1/types.ts';

const { node, run } = useScriptedNode();

test('sends the deadline to the server, and reports a read that exceeds it as failed', async () => {
  const deadlines: unknown[] = [];
  const server = createServer().on('stream', (stream, headers) => {
    deadlines.push(headers['grpc-timeout']);
    stream.resume().respond({ 'grpc-status': '4', 'grpc-message': 'Deadline exceeded' }, { endStream: true });
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const fallback = vi.spyOn(AbortSignal, 'timeout');
  onTestFinished(() => {
    fallback.mockRestore();
    server.close();
  });
  const endpoint = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const result = await run(['get', 'k', '-e', endpoint, '--timeout', '45s', '--json']);
  expect(deadlines).toEqual(['45000m']);
  expect(result.code).toBe(1);
  expect(result.json()).toMatchObject({
    error: { code: 'DEADLINE_EXCEEDED', outcome: 'not-a-write', message: 'Deadline exceeded' },
  });
  // The client's own "no response within" message is only for servers that stay silent past the deadline.
  expect(fallback.mock.lastCall?.[0]).toBeGreaterThan(45_000);
});

test('reads and writes skip an unreachable endpoint', async () => {
  node.responses.get = () => found('hi');
  expect((await run(['get', 'k', '-e', `127.0.0.1:1,${node.endpoint}`])).out).toBe('hi');
  expect((await run(['put', 'k', 'v', '-e', '127.0.0.1:1', '-e', node.endpoint])).code).toBe(0);
  // Nothing was sent to the first endpoint, so the put is not a retry.
  expect(node.asked.puts).toMatchObject([{ options: { retry: false } }]);
});

test("an update isn't flagged as a retry after an attempt that was never sent", async () => {
  await run(['update', 'k', '--count', '1', '-e', '127.0.0.1:1', '-e', node.endpoint]);
  expect(node.asked.updates).toMatchObject([{ options: { retry: false } }]);
});

test.for([
  { safeToRetry: true, answered: 0, attempts: 2, code: 0 },
  { safeToRetry: false, answered: 0, attempts: 1, code: 3 },
  { safeToRetry: true, answered: 1, attempts: 1, code: 3 },
])('a write moves on only if it was lost with the replica that it was forwarded to: %j', async (row) => {
  const { attempts, code, ...detail } = row;
  const fail = failureOf(Code.ABORTED, 'too many replicas failed', {
    reason: ErrorReason.ERROR_REASON_REPLICA_FAILURE,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN,
    ...detail,
  });
  node.failure = (context) => {
    node.failure = undefined;
    return fail(context);
  };
  const alias = node.endpoint.replace('127.0.0.1', 'localhost');
  const result = await run(['put', 'k', 'v', '-e', `${node.endpoint},${alias}`]);
  expect([node.asked.puts.length, result.code]).toEqual([attempts, code]);
});

test('the outcome stays unknown if a later attempt is rejected', async () => {
  node.failure = () => {
    node.failure = failureOf(Code.UNAVAILABLE, 'too few', {
      reason: ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS,
      writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
    });
    throw new ServerError(Code.UNAVAILABLE, 'connection dropped');
  };
  const alias = node.endpoint.replace('127.0.0.1', 'localhost');
  const result = await run(['put', 'k', 'v', '-e', `${node.endpoint},${alias}`]);
  expect(node.asked.puts).toHaveLength(2);
  expect(node.asked.puts[0]?.options?.requestId).toEqual(node.asked.puts[1]?.options?.requestId);
  expect(result.code).toBe(3);
  expect(result.err).toContain('UNKNOWN');
});
