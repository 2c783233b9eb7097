/** A single-replica `Coordination` backed by a Map, with the real core rules and a hook for delays and failures. */

import type {
  Coordination,
  ReadOperation,
  ReadReport,
  ReadResult,
  ReplicaView,
  WriteOperation,
  WriteOutcomeResult,
  WriteResult,
} from '../../../src/coordinator/operation.ts';
import { mapKeyOf } from '../../../src/core/bytes.ts';
import {
  clockReaches,
  contextOf,
  siblingsIncluding,
  type VersionedRecord,
} from '../../../src/core/causality/record.ts';
import { findAttempt } from '../../../src/core/causality/request-memory.ts';
import { decide } from '../../../src/core/causality/write-decision.ts';
import { OperationError } from '../../../src/core/failure.ts';
import { nodeId, replicaId } from '../../../src/core/identity.ts';
import { failureOfWrite } from '../../../src/replica/core/write-outcome.ts';

const self = nodeId('n1');

/** A hook that runs before each operation and may wait or throw. */
export type Before = (
  operation: ReadOperation | WriteOperation,
  kind: 'read' | 'write',
) => Promise<void> | void;

export class MemoryCoordination implements Coordination {
  readonly records: Map<string, VersionedRecord> = new Map<string, VersionedRecord>();
  before: Before = () => {};
  /** Replaces `write` if set. */
  forward: ((operation: WriteOperation) => Promise<Uint8Array>) | undefined;
  views: readonly ReplicaView[] = [];
  reads = 0;
  writes = 0;
  #epoch = 0;
  #clock = 1_000_000;
  readonly #nowMicros: () => number;

  constructor(nowMicros: () => number) {
    this.#nowMicros = nowMicros;
  }

  async read(operation: ReadOperation): Promise<ReadResult> {
    this.reads++;
    await this.before(operation, 'read');
    const record = this.records.get(mapKeyOf(operation.recordKey));
    const { minContext } = operation;
    if (minContext !== undefined && !clockReaches(record?.clock ?? [], minContext)) {
      throw new OperationError({
        kind: 'context-not-reached',
        required: 1,
        alive: 3,
        answered: 3,
        failures: [],
      });
    }
    return { record, report: this.#readReport(operation) };
  }

  async write(operation: WriteOperation): Promise<WriteResult> {
    this.writes++;
    await this.before(operation, 'write');
    if (this.forward !== undefined) return { kind: 'forwarded', result: await this.forward(operation) };
    const key = mapKeyOf(operation.recordKey);
    const decision = decide(this.records.get(key), operation.intent, {
      bucket: operation.bucket,
      own: { replica: replicaId(7), epochFloor: 0, nextEpoch: () => ++this.#epoch },
      nowMicros: this.#nowMicros(),
      tick: (after) => {
        this.#clock = Math.max(this.#clock, after, this.#nowMicros()) + 1;
        return this.#clock;
      },
      peers: 'quorum',
      membersMax: 20,
    });
    if (decision.kind === 'rejected') {
      const rejected = { kind: 'rejected', why: decision.why, record: this.records.get(key) } as const;
      throw new OperationError(failureOfWrite(rejected, operation.bucket));
    }
    this.records.set(key, decision.record);
    return {
      kind: 'written',
      dot: decision.dot,
      context: contextOf(decision.record),
      versionsHeld: siblingsIncluding(decision.record, decision.dot, this.#nowMicros()),
      state: decision.record.state,
      report: {
        achieved: operation.strength,
        acked: 3,
        hinted: 0,
        synced: 3,
        replayed: decision.kind === 'replayed',
        coordinator: self,
        mapVersion: 1,
      },
    };
  }

  async inspect(): Promise<readonly ReplicaView[]> {
    return this.views;
  }

  async findWrite(operation: ReadOperation, requestId: Uint8Array): Promise<WriteOutcomeResult> {
    await this.before(operation, 'read');
    const record = this.records.get(mapKeyOf(operation.recordKey));
    const attempt = record && findAttempt(record, requestId);
    return attempt === undefined ? { kind: 'not-seen' } : { kind: 'applied', ...attempt };
  }

  #readReport(operation: ReadOperation): ReadReport {
    return {
      achieved: operation.strength,
      asked: 2,
      answered: 2,
      agreed: 2,
      repairStarted: false,
      coordinator: self,
      mapVersion: 1,
    };
  }
}
