import type { CausalContext, VersionedRecord } from '../causality/record.ts';
import type { NodeId } from '../identity.ts';
import type { ConflictPolicy } from '../layout/bucket.ts';
import type { ResponseGroup } from './consistency-level.ts';

export interface ReadCoreOptions {
  /** The replicas that are up, in order of preference. No other node is queried. */
  readonly candidates: readonly NodeId[];
  /** The number of responses required from each replica set. A replica that reports having no record still counts. */
  readonly groups: readonly ResponseGroup[];
  /** Whether to repair before responding. True at QUORUM and above. */
  readonly blockingRepair: boolean;
  /** A context that the result must cover. */
  readonly minContext: CausalContext | undefined;
  readonly policy: ConflictPolicy;
  readonly digestOf: (record: VersionedRecord) => string;
  /**
   * The intact replicas that must respond before a corrupt record is replaced. If this option is `undefined`,
   * a corrupt record is never replaced.
   */
  readonly restoreFrom: readonly ResponseGroup[] | undefined;
}
