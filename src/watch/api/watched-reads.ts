/** The reads that a node makes on behalf of watches. */

import { OperationError } from '../../core/failure.ts';
import { splitRecordKey } from '../../core/layout/record-key.ts';
import type { GetResponse } from '../../gen/kindred/v1/kv.ts';
import { ReadOptions } from '../../gen/kindred/v1/types.ts';
import { StatusError } from '../../grpc-server/status.ts';
import { stateResponse } from '../../key-value/linearizable/linearizable-reads.ts';
import type { NamedKey } from '../../key-value/named-key.ts';
import type { OperationDependencies } from '../../key-value/operation.ts';
import { decodeResult, encodeOperation } from '../../key-value/operation-messages.ts';
import { readRequest } from '../../linearizable/core/key-request.ts';

/** Reads a linearizable key through its leader. */
export async function readFromLeader(
  node: Pick<OperationDependencies, 'keyOperations' | 'tokens'>,
  key: NamedKey,
  omitData: boolean,
  deadlineMs: number,
): Promise<GetResponse> {
  const options = omitData ? ReadOptions.create({ omitData }) : undefined;
  const result = await node.keyOperations.execute({
    ...key,
    request: readRequest,
    deadlineMs,
    encodeForwarded: () => encodeOperation('get', { key: splitRecordKey(key.recordKey), options }),
    passedOn: undefined,
    isLeaderNeeded: true,
  });
  if (result.kind === 'forwarded') return decodeResult('get', result.result);
  if (result.kind === 'written') throw new Error('assertion failed: a read returned a write result');
  return stateResponse(result.state, result.report, omitData, key, node);
}

/** Returns true for an expected failure, such as one caused by too few replicas or a leader change. */
export function isReadFailure(error: unknown): error is OperationError | StatusError {
  return error instanceof OperationError || error instanceof StatusError;
}

/** Resolves with `undefined` if the read fails, so that the caller can retry it later. */
export async function unlessFailed<Result>(read: Promise<Result>): Promise<Result | undefined> {
  try {
    return await read;
  } catch (error) {
    if (isReadFailure(error)) return undefined;
    throw error;
  }
}
