/** The input and the output of `ReadCore`. */

import type { CausalContext, VersionedRecord } from '../../core/causality/record.ts';
import type { ResponseGroup } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';
import type { ConflictPolicy } from '../../core/layout/bucket.ts';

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

export type ReadStep =
  | { readonly kind: 'wait' }
  | { readonly kind: 'ask'; readonly records: readonly NodeId[]; readonly digests: readonly NodeId[] }
  /** Write the merged record to these replicas, then call `repaired` or `failed`. The next step may already be `answer`. */
  | { readonly kind: 'repair'; readonly record: VersionedRecord; readonly nodes: readonly NodeId[] }
  | { readonly kind: 'answer'; readonly record: VersionedRecord | undefined }
  | { readonly kind: 'unmet' }
  | { readonly kind: 'context-not-reached' };

export interface Held {
  readonly record: VersionedRecord | undefined;
  readonly digest: string;
}

export interface Response {
  readonly node: NodeId;
  readonly digest: string;
  /** The digest of the replica's first response. Unlike `digest`, it doesn't change when the replica is repaired. */
  readonly firstDigest: string;
  /** False while only the digest is known. */
  readonly full: boolean;
  readonly record: VersionedRecord | undefined;
}
