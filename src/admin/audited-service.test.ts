import { expect, test } from 'vitest';
import { partial } from '../../test/support/fakes/partial.ts';
import type { AuditEvent } from '../access/audit-log.ts';
import { OperationError } from '../core/failure.ts';
import { onCluster } from '../core/permission.ts';
import { OperationServiceDefinition } from '../gen/kindred/v1/operation.ts';
import type { Service } from '../grpc-server/service.ts';
import { audited } from './audited-service.ts';

test('the audit log names the node or machine that a call was addressed to', async () => {
  const events: AuditEvent[] = [];
  const operations = partial<Service>({
    definition: OperationServiceDefinition,
    handlers: { startRepair: async () => ({}) },
    permissions: { startRepair: onCluster('operate') },
  });
  const { handlers } = audited(operations, { record: (event) => void events.push(event) });
  await handlers['startRepair']?.({}, { node: 'b' });
  await handlers['startRepair']?.({}, {});
  const event = {
    event: 'administration',
    method: 'StartRepair',
    identity: '',
    request: {},
    outcome: 'done',
  };
  expect(events).toStrictEqual([{ ...event, addressedTo: 'b' }, event]);
});

test.each([
  [{ cause: 'state' }, 'failed'],
  [{ cause: 'unreachable' }, 'failed'],
  [{ cause: 'unreachable', mayFollow: true }, 'unknown'],
] as const)('a change that is rejected with %o is logged as %s', async (rejection, outcome) => {
  const events: AuditEvent[] = [];
  const error = new OperationError({ kind: 'change-rejected', ...rejection, problem: '' });
  const operations = partial<Service>({
    definition: OperationServiceDefinition,
    handlers: { startRepair: () => Promise.reject(error) },
    permissions: { startRepair: onCluster('operate') },
  });
  const { handlers } = audited(operations, { record: (event) => void events.push(event) });
  await expect(handlers['startRepair']?.({}, {})).rejects.toBe(error);
  expect(events).toMatchObject([{ outcome }]);
});
