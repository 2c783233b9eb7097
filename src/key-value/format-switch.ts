/**
 * The first CRDT update and the first write to a key group raise the storage format, which rules out a downgrade. A request that is
 * going to be rejected must not do that, so it is checked first.
 */

import type { Coordination, WriteOperation } from '../coordinator/operation.ts';
import { decideUpdate, type UpdateIntent } from '../core/causality/coordinated-update.ts';
import type { VersionedRecord } from '../core/causality/record.ts';
import { quorumLevelOf } from '../core/consistency-level.ts';
import { OperationError } from '../core/failure.ts';
import { replicaId } from '../core/identity.ts';
import type { Env } from '../env/env.ts';
import type { KeyOperations } from '../linearizable/key-operation.ts';
import { failureOfWrite } from '../replica/core/write-outcome.ts';

export interface FormatSwitchDependencies {
  readonly env: Env;
  readonly coordination: Coordination;
  readonly keyOperations: KeyOperations;
  readonly groups: { open(deadlineMs: number): Promise<void> };
  readonly storedBytes: { isFull(bucket: string): boolean };
  readonly membersMax: number;
}

/** The coordinating replica of a trial run, whose result is never stored. */
const anyReplica = { replica: replicaId(1), epochFloor: 0, nextEpoch: () => 1 };

/** Returns dependencies that enable key groups only once the operation has been validated and is about to write. */
export function enablingGroups<Node extends FormatSwitchDependencies>(node: Node): Node {
  const { coordination, keyOperations, groups } = node;
  const write: Coordination['write'] = async (operation) => {
    await checkFirstWrite(node, operation);
    await groups.open(operation.deadlineMs);
    return await coordination.write(operation);
  };
  return {
    ...node,
    coordination: {
      write,
      read: (operation) => coordination.read(operation),
      inspect: (...call) => coordination.inspect(...call),
      findWrite: (...call) => coordination.findWrite(...call),
    },
    keyOperations: {
      async execute(operation) {
        await groups.open(operation.deadlineMs);
        return await keyOperations.execute(operation);
      },
    },
  };
}

/** Rejects with the OperationError that the write would get from its key's current record or from its bucket's quota. */
export async function checkFirstWrite(node: FormatSwitchDependencies, write: WriteOperation): Promise<void> {
  const { intent, bucket } = write;
  if ('changes' in intent) await tryUpdate(node, write, intent);
  // Nothing is stored in the new format yet, so every write except a delete adds data.
  const addsData = 'changes' in intent || intent.value !== undefined;
  if (addsData && node.storedBytes.isFull(bucket.name))
    throw new OperationError({ kind: 'bucket-full', bucket: bucket.name });
}

async function tryUpdate(
  { coordination, env, membersMax }: FormatSwitchDependencies,
  { bucket, recordKey, strength, deadlineMs, span }: WriteOperation,
  intent: UpdateIntent,
): Promise<void> {
  const nowMs = env.clock.monotonicMs();
  let record: VersionedRecord | undefined;
  try {
    ({ record } = await coordination.read({
      bucket,
      recordKey,
      strength: quorumLevelOf(strength),
      fallback: [],
      minContext: undefined,
      deadlineMs: nowMs + (deadlineMs - nowMs) / 2,
      span,
    }));
  } catch (error) {
    if (!(error instanceof OperationError)) throw error;
    // Members are probably down. Continue with the format switch, whose error names them.
    return;
  }
  const nowMicros = env.clock.wallMicros();
  const rules = { bucket, own: anyReplica, nowMicros, tick: () => nowMicros, membersMax, hasQuorum: true };
  const decision = decideUpdate(record, intent, rules);
  // A replica may still find the writes of the context on a node that this read didn't include.
  if (decision.kind === 'rejected' && decision.why !== 'context-not-reached')
    throw new OperationError(failureOfWrite({ ...decision, record }, bucket));
}
