/** Tests GetWriteOutcome on a follower while other clients keep writing the key. */

import { expect, test } from 'vitest';
import { failureOf, testBucket } from '../../../test/support/grpc/client-port.ts';
import { portForTest } from '../../../test/support/grpc/connected-port.ts';
import { nodeId } from '../../core/identity.ts';
import { withRequest } from '../../core/linearizable/applied-requests.ts';
import { absentSince, type LinearizableRecord } from '../../core/linearizable/linearizable-record.ts';
import { digest64 } from '../../env/xxhash.ts';
import { GetResponse, OperationResult } from '../../gen/kindred/v1/kv.ts';
import { encodeMessage } from '../../grpc-server/encode-message.ts';
import type { KeyOperation, KeyResult } from '../../linearizable/key-operation.ts';

const key = { bucket: 'agreed', key: Buffer.from('k') };
const requestId = Buffer.alloc(16, 1);

async function clientOf(execute: (operation: KeyOperation) => KeyResult, requestMs = 30_000) {
  const { clients } = await portForTest({
    requestMs,
    buckets: [{ ...testBucket, name: 'agreed', conflictPolicy: 'linearizable' }],
    keyOperations: { execute: async (operation) => execute(operation) },
  });
  return clients.keyValue;
}

/** Returns the leader's read at the given revision. */
function ledRead(revision: number): KeyResult {
  const value = { ...GetResponse.decode(new Uint8Array()), revision };
  const response = { id: 0, status: undefined, result: { $case: 'get', value } } as const;
  return { kind: 'forwarded', result: encodeMessage(OperationResult, response) };
}

/** Returns an acceptor's newer record, in which the request was applied at the given version. */
function shown(stamp: number): KeyResult {
  const mark = { id: digest64(requestId), body: 1 };
  const { requests } = withRequest(new Uint8Array(), mark, stamp, 32);
  const state: LinearizableRecord = { ...absentSince(0), stamp: 90, revision: 90, requests };
  return { kind: 'unchanged', state, report: { acked: 2, coordinator: nodeId('n1'), mapVersion: 1 } };
}

test('takes the outcome from a record that is at least as new as the read of the leader', async () => {
  const asked: (number | undefined)[] = [];
  const keyValue = await clientOf(({ seenRevision }) => {
    asked.push(seenRevision);
    return seenRevision === undefined ? ledRead(asked.length * 10) : shown(25);
  });
  expect(await keyValue.getWriteOutcome({ key, requestId })).toMatchObject({
    outcome: 1,
    dot: { counter: 25 },
  });
  // Revision 10 does not include the request, so the leader was queried again.
  expect(asked).toEqual([undefined, 10, undefined, 30]);
});

test('confirms a touch, which keeps the revision, once the acceptors agree', async () => {
  const asked: (boolean | undefined)[] = [];
  const keyValue = await clientOf(({ seenRevision, isRepaired }) => {
    asked.push(isRepaired);
    return seenRevision === undefined && isRepaired !== true ? ledRead(10) : shown(25);
  });
  expect(await keyValue.getWriteOutcome({ key, requestId })).toMatchObject({ outcome: 1 });
  expect(asked).toEqual([false, false, true]);
});

test('pauses between requests to the leader', async () => {
  let asked = 0;
  const keyValue = await clientOf(() => {
    asked++;
    return ledRead(1);
  }, 300);
  const failure = await failureOf((call) => keyValue.getWriteOutcome({ key, requestId }, call));
  expect(failure.code).toBe(4);
  expect(asked).toBeLessThan(100);
});
