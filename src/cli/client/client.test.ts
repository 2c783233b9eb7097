import { Status as Code, ServerError } from 'nice-grpc';
import { expect, test } from 'vitest';
import { failureOf, found, useScriptedNode } from '../../../test/support/fakes/scripted-node.ts';
import { ErrorReason, WriteOutcome } from '../../gen/kindred/v1/types.ts';

const { node, run } = useScriptedNode();

test('sends the deadline to the server, and reports a read that exceeds it as failed', async () => {
  node.hangs = true;
  const result = await run(['get', 'k', '--timeout', '200ms', '--json']);
  expect(result.code).toBe(1);
  // The client's own "no response within" message is only for servers that stay silent past the deadline.
  expect(result.json()).toMatchObject({
    error: { code: 'DEADLINE_EXCEEDED', outcome: 'not-a-write', message: 'Deadline exceeded' },
  });
});

test('reads and writes skip an unreachable endpoint', async () => {
  node.responses.get = () => found('hi');
  expect((await run(['get', 'k', '-e', `127.0.0.1:1,${node.endpoint}`])).out).toBe('hi');
  expect((await run(['put', 'k', 'v', '-e', '127.0.0.1:1', '-e', node.endpoint])).code).toBe(0);
  expect(node.asked.puts).toHaveLength(1);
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
