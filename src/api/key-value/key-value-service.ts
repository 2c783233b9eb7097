/** KeyValueService: the table of all operations on keys, and the ways in which requests arrive. */

import type { LimitConfig } from '../../config/config.ts';
import { KeyValueServiceDefinition, Operation, OperationResult } from '../../gen/kindred/v1/kv.ts';
import type { Admission } from '../../grpc-server/admission.ts';
import type { DeadlineOptions } from '../../grpc-server/deadline.ts';
import { encodeMessage } from '../../grpc-server/encode-message.ts';
import { type Call, type Handlers, type Service, service } from '../../grpc-server/service.ts';
import type { PassedOn } from '../../linearizable/key-operation.ts';
import { scan, scanPermission } from '../scan/scan.ts';
import type { ScanDependencies, ScanningNode } from '../scan/scan-stream.ts';
import { batchGet, batchWrite, type MutationName } from './batch.ts';
import { deletion } from './delete.ts';
import { type ForwardedName, ForwardedOperations } from './forwarded-operation.ts';
import { get } from './get.ts';
import {
  type ClientOperation,
  execute,
  fromClient,
  type OperationDependencies,
  type OperationName,
  type OperationTable,
  type RequestOf,
} from './operation.ts';
import { Pipeline } from './pipeline.ts';
import { put } from './put.ts';
import { touch } from './touch.ts';
import { update } from './update.ts';
import { getWriteOutcome } from './write-outcome.ts';

// A new operation gets a file of its own, and one line in the innermost of these tables that its proto files allow.

/** What a batch may write: the fields of `Mutation`. */
const mutations: OperationTable<MutationName> = { put, delete: deletion, update };
/** What a pipeline may carry, and what one node passes on to another: the fields of `Operation`. */
const carried: OperationTable<ForwardedName> = { get, ...mutations, touch };
/** All operations. Each of them has a call of its own. */
const operations: OperationTable<OperationName> = { ...carried, getWriteOutcome };

export interface KeyValueOptions extends DeadlineOptions {
  readonly limits: OperationDependencies['limits'] & Pick<LimitConfig, 'batchItemsMax' | 'batchBytesMax'>;
  /** Operations of one pipeline in flight. */
  readonly pipelineOperationsMax: number;
}

export interface KeyValueDependencies extends Omit<OperationDependencies, 'limits'> {
  /** The admission of the server to which the service is added. */
  readonly admission: Admission;
  readonly scans: ScanDependencies;
}

/** The service for clients, and the entry for operations that another node passes on. */
export interface KeyValueService {
  readonly service: Service;
  /** Operations that other services of this node need. */
  readonly operations: Pick<ForwardedOperations, 'execute'>;
  /** What operations need from the node, for services that carry out operations of their own. */
  readonly node: ScanningNode;
  /**
   * Carries out an operation that another node passed on: `kindred.v1.Operation` in, `kindred.v1.OperationResult` out. Failures are
   * in the result. Rejects only when the bytes are no operation. `placedBy`: the number of the map by which that node placed the key.
   * `leads`: this node is to lead the key, which is linearizable. Then it also rejects with NotLeadingError.
   */
  readonly executeOperation: (
    operation: Uint8Array,
    timeoutMs: number,
    placedBy: number,
    leads?: PassedOn,
  ) => Promise<Uint8Array>;
}

export function keyValueService(
  dependencies: KeyValueDependencies,
  options: KeyValueOptions,
): KeyValueService {
  const { env, admission } = dependencies;
  const { limits, pipelineOperationsMax } = options;
  const node = { ...dependencies, limits };
  const forwardedOperations = new ForwardedOperations(carried, node);
  const writes = Object.values(operations).filter(({ kind }) => kind === 'write');
  return {
    operations: forwardedOperations,
    node,
    service: service(
      KeyValueServiceDefinition,
      {
        ...unaryHandlers(node),
        batchGet: (request, call) => batchGet(request, call, forwardedOperations, limits),
        batchWrite: (request, call) => batchWrite(request, call, forwardedOperations, mutations, limits),
        pipeline(call) {
          const pipeline = new Pipeline({ env, operations: forwardedOperations, admission }, call, {
            ...options,
            operationsMax: pipelineOperationsMax,
          });
          call.listen(pipeline);
        },
        scan: (request, call) => scan(request, call, node),
      },
      { ...eachOperation, scan: scanPermission },
      {
        // A scan may take hours, so it does not count as a request all that time.
        watches: ['Scan'],
        writes: [
          ...writes.map(({ name }) => KeyValueServiceDefinition.methods[name].name),
          'BatchWrite',
          'Pipeline',
        ],
      },
    ),
    async executeOperation(bytes, timeoutMs, placedBy, leads) {
      const result = await forwardedOperations.execute(Operation.decode(bytes), {
        caller: { kind: 'node', placedBy, leads },
        // The other node waits for `timeoutMs`, and the result must arrive before that.
        deadlineMs: env.clock.monotonicMs() + timeoutMs * 0.95,
        isRetry: false,
        fieldPrefix: '',
      });
      return encodeMessage(OperationResult, result);
    },
  };
}

/** `OperationRun` checks what the file of the operation says. */
const eachOperation = Object.fromEntries(
  Object.keys(KeyValueServiceDefinition.methods).map((name) => [name, 'each-operation']),
) as Readonly<Record<keyof KeyValueServiceDefinition['methods'], 'each-operation'>>;

type UnaryHandlers = Pick<Handlers<KeyValueServiceDefinition>, OperationName>;

function unaryHandlers(node: OperationDependencies): UnaryHandlers {
  // The compiler does not see that each operation gets only its own requests.
  const all = Object.values(operations) as readonly ClientOperation<OperationName>[];
  const handlers = all.map((operation) => [
    operation.name,
    (request: RequestOf<OperationName>, call: Call) =>
      execute(operation, request, fromClient(call, ''), node),
  ]);
  return Object.fromEntries(handlers) as UnaryHandlers;
}
