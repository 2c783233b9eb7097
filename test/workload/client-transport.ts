/**
 * The interface between a test client and a node. Chaos runs use sockets, and the simulator uses its own network. Both encode the
 * messages of the public API.
 */

import type {
  BatchGetRequest,
  BatchGetResponse,
  BatchWriteRequest,
  BatchWriteResponse,
  DeleteRequest,
  DeleteResponse,
  GetRequest,
  GetResponse,
  GetWriteOutcomeRequest,
  GetWriteOutcomeResponse,
  Operation,
  OperationResult,
  PutRequest,
  PutResponse,
  TouchRequest,
  TouchResponse,
  UpdateRequest,
  UpdateResponse,
} from '../../src/gen/kindred/v1/kv.ts';
import type { ErrorDetail } from '../../src/gen/kindred/v1/types.ts';

/** The result of a call, as the client sees it. */
export type CallResult<Response> =
  | { readonly kind: 'answered'; readonly response: Response }
  | {
      readonly kind: 'failed';
      /** gRPC status code. */
      readonly code: number;
      readonly message: string;
      /** Absent if the failure came from the client library, such as a broken connection or a deadline. */
      readonly detail: ErrorDetail | undefined;
    };

export interface CallOptions {
  readonly timeoutMs: number;
}

/** A connection to one node. Methods never reject, and resolve shortly after their timeout at the latest. */
export interface ClientTransport {
  readonly node: string;
  /** The node's region, if the cluster has regions. */
  readonly region?: string | undefined;
  get(request: GetRequest, options: CallOptions): Promise<CallResult<GetResponse>>;
  put(request: PutRequest, options: CallOptions): Promise<CallResult<PutResponse>>;
  delete(request: DeleteRequest, options: CallOptions): Promise<CallResult<DeleteResponse>>;
  touch(request: TouchRequest, options: CallOptions): Promise<CallResult<TouchResponse>>;
  update(request: UpdateRequest, options: CallOptions): Promise<CallResult<UpdateResponse>>;
  writeOutcome(
    request: GetWriteOutcomeRequest,
    options: CallOptions,
  ): Promise<CallResult<GetWriteOutcomeResponse>>;
  /** Calls `onItem` for each response, and resolves with the status of the whole call. */
  batchGet(
    request: BatchGetRequest,
    options: CallOptions,
    onItem: (item: BatchGetResponse) => void,
  ): Promise<CallResult<undefined>>;
  batchWrite(
    request: BatchWriteRequest,
    options: CallOptions,
    onItem: (item: BatchWriteResponse) => void,
  ): Promise<CallResult<undefined>>;
  /** Sends the operations as one pipeline, half-closes it, and calls `onResult` for each result. */
  pipeline(
    operations: readonly Operation[],
    options: CallOptions,
    onResult: (result: OperationResult) => void,
  ): Promise<CallResult<undefined>>;
}
