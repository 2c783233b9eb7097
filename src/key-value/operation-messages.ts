/** The requests and responses of single-key operations, and their encoding for forwarding to another node. */

import { type KeyValueServiceDefinition, Operation, OperationResult } from '../gen/kindred/v1/kv.ts';
import { encodeMessage } from '../grpc-server/encode-message.ts';
import { StatusError } from '../grpc-server/status.ts';

type Methods = KeyValueServiceDefinition['methods'];

/** The name of a single-key operation's RPC, which is also its field name in batch and pipeline messages. */
export type OperationName = {
  [Name in keyof Methods]: Methods[Name]['responseStream'] extends true ? never : Name;
}[Exclude<keyof Methods, 'transact' | 'transactGet'>];
export type RequestOf<Name extends OperationName> = ReturnType<Methods[Name]['requestType']['decode']>;
export type ResponseOf<Name extends OperationName> = ReturnType<Methods[Name]['responseType']['decode']>;

/** Encodes a request as `kindred.v1.Operation`, for forwarding to another node. */
export function encodeOperation<Name extends OperationName>(
  name: Name,
  value: RequestOf<Name>,
  id = 0,
): Uint8Array {
  const op = { $case: name, value } as Operation['op'];
  return encodeMessage(Operation, { id, op, timeout: undefined });
}

/** Decodes the `kindred.v1.OperationResult` of a forwarded request. Throws StatusError if the request failed. */
export function decodeResult<Name extends OperationName>(name: Name, bytes: Uint8Array): ResponseOf<Name> {
  const { status, result } = OperationResult.decode(bytes);
  if (status !== undefined && status.code !== 0) throw new StatusError(status);
  if (result?.$case !== name)
    throw new Error(`unexpected response to a forwarded ${name}: ${result?.$case ?? 'nothing'}`);
  return result.value as ResponseOf<Name>;
}
