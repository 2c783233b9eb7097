import { createServer, ServerError, Status } from 'nice-grpc';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { runCommandLine } from '../../../test/support/fakes/scripted-node.ts';
import { LongRunning_State, OperationServiceDefinition } from '../../gen/kindred/v1/operation.ts';
import { type ErrorDetail, ErrorReason } from '../../gen/kindred/v1/types.ts';

const server = createServer();
let endpoint: string;
let detail: Partial<ErrorDetail>;

beforeAll(async () => {
  const { startBarrier } = OperationServiceDefinition.methods;
  server.add(
    { ...OperationServiceDefinition, methods: { startBarrier } },
    {
      async startBarrier({ withoutNodeIds }) {
        if (withoutNodeIds.includes('e9'))
          throw new ServerError(Status.INVALID_ARGUMENT, 'without_node_ids: "e9" is not a member');
        return { operation: { state: LongRunning_State.STATE_FAILED, error: { message: 'failed', detail } } };
      },
    },
  );
  endpoint = `127.0.0.1:${await server.listen('127.0.0.1:0')}`;
});
afterAll(() => server.forceShutdown());

test.for([
  [ErrorReason.ERROR_REASON_REPLICA_FAILURE, /bring back eu2, ap1 .*region wait us --without eu3,eu2,ap1\n$/],
  [ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS, /bring back eu2, ap1 .*lag, run kindred status\n$/],
] as const)('takes its advice from the error detail (reason %i)', async ([reason, advice]) => {
  detail = { reason, failures: ['eu2', 'ap1'].map((nodeId) => ({ nodeId, reason })) };
  const { code, err } = await runCommandLine(endpoint, ['region', 'wait', 'us', '--without', 'eu3']);
  expect(code).toBe(1);
  expect(err).toMatch(advice);
});

test('an error names --without instead of the request field', async () => {
  const { err } = await runCommandLine(endpoint, ['region', 'wait', 'us', '--without', 'e9']);
  expect(err).toContain('error: --without: "e9" is not a member');
});
