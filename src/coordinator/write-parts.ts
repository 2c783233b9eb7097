import type { DiskBypass } from './disk-bypass.ts';
import type { WriteOperation } from './operation.ts';
import type { ReadBeforeWriteDependencies } from './read-before-write.ts';
import type { Repairs } from './read-repair.ts';
import type { RelaySender } from './relay-sender.ts';
import type { CoordinatingReplica, CoordinatorParts } from './replica-client.ts';
import type { LeftHints, WritePlan } from './write-plan.ts';

/** The parts of a node that a replicated write uses. */
export interface WriteParts extends CoordinatorParts, Pick<ReadBeforeWriteDependencies, 'readsFor'> {
  /** Replans a write that has already started, using the current cluster map. */
  readonly replan: (operation: WriteOperation) => WritePlan;
  readonly replica: CoordinatingReplica;
  readonly hints: LeftHints;
  readonly repairs: Repairs;
  /** Sends writes to other regions. If it is absent, replicas in other regions are called directly. */
  readonly relays?: RelaySender | undefined;
  readonly bypass: DiskBypass;
}
