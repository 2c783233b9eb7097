/** One replica's record of a CRDT key, with a skewed clock. It applies writes with the real rules, but without a node. */

import { mergeRecords, type VersionedRecord } from '../../src/core/causality/record.ts';
import { decide } from '../../src/core/causality/write-decision.ts';
import type { ClientIntent } from '../../src/core/causality/write-intent.ts';
import { replicaId } from '../../src/core/identity.ts';
import type { ConflictPolicy } from '../../src/core/layout/bucket.ts';

export type Held = VersionedRecord | undefined;

export const plainUpdate = {
  kind: 'update',
  context: undefined,
  requestId: undefined,
  fingerprint: 0,
  isRetry: false,
} as const;

export class CrdtReplica {
  record: Held;
  isUpgraded = true;
  readonly number: number;
  readonly skew: number;
  readonly policy: ConflictPolicy;
  #epochs = 0;
  #hybrid = 0;

  constructor(number: number, skew: number, policy: ConflictPolicy = 'siblings') {
    this.number = number;
    this.skew = skew;
    this.policy = policy;
  }

  take(record: Held): void {
    this.record = mergeHeld(this.record, record, this.policy);
  }

  /** Applies a write as `ReplicatedWrite` does: if the replica must catch up, it merges the record of `peer` first. */
  write(intent: ClientIntent, now: number, peer: CrdtReplica | undefined): void {
    const nowMicros = now + this.skew;
    for (const hasQuorum of [false, true]) {
      const decision = decide(this.record, intent, {
        bucket: { conflictPolicy: this.policy, siblingsMax: 10 },
        own: { replica: replicaId(this.number), epochFloor: 0, nextEpoch: () => ++this.#epochs },
        nowMicros,
        tick: (after) => {
          this.#hybrid = Math.max(this.#hybrid + 1, after + 1, nowMicros);
          return this.#hybrid;
        },
        membersMax: 100,
        peers: hasQuorum ? 'quorum' : 'unread',
        needsMajority: true,
        isUpgraded: this.isUpgraded,
      });
      if (decision.kind === 'write') {
        this.record = decision.record;
        peer?.take(decision.record);
        return;
      }
      if (decision.kind === 'rejected' && hasQuorum)
        throw new Error(`the write was rejected: ${decision.why}`);
      this.take(peer?.record);
    }
    throw new Error('the write was replayed');
  }
}

export function mergeHeld(a: Held, b: Held, policy: ConflictPolicy = 'siblings'): Held {
  return a === undefined || b === undefined ? (a ?? b) : mergeRecords(a, b, policy);
}
