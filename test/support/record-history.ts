/** Generates records by simulating replicas that write and merge, because arbitrary records wouldn't satisfy the invariants. */

import fc from 'fast-check';
import { decideTouch } from '../../src/core/causality/coordinated-touch.ts';
import { decideWrite } from '../../src/core/causality/coordinated-write.ts';
import {
  type CausalContext,
  contextOf,
  emptyContext,
  type VersionedRecord,
} from '../../src/core/causality/record.ts';
import { receiveRecord } from '../../src/core/causality/request-memory.ts';
import type { WriteIntent } from '../../src/core/causality/write-intent.ts';
import { replicaId } from '../../src/core/identity.ts';
import type { ConflictPolicy } from '../../src/core/layout/bucket.ts';

export interface History {
  readonly policy: ConflictPolicy;
  /** The final and intermediate records of three replicas. Never empty. */
  readonly records: readonly VersionedRecord[];
}

type Step =
  | {
      readonly kind: 'write';
      readonly at: number;
      readonly how: 'context' | 'overwrite' | 'add-sibling';
      readonly request: number;
      readonly value: number;
    }
  | { readonly kind: 'read' | 'send'; readonly at: number; readonly to: number }
  | { readonly kind: 'touch'; readonly at: number; readonly expiresAt: number | undefined }
  | { readonly kind: 'forget'; readonly at: number };

const replica = fc.integer({ min: 0, max: 2 });
const anyStep: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 5,
    arbitrary: fc.record({
      kind: fc.constant('write' as const),
      at: replica,
      how: fc.constantFrom('context', 'overwrite', 'add-sibling'),
      // 0 means no request ID. The other IDs recur on other replicas as retries.
      request: fc.integer({ min: 0, max: 4 }),
      value: fc.integer({ min: 0, max: 3 }),
    }),
  },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('send' as const), at: replica, to: replica }) },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('read' as const), at: replica, to: replica }) },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constant('touch' as const),
      at: replica,
      expiresAt: fc.constantFrom(undefined, 40, 60),
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('forget' as const), at: replica }) },
);

/** If `retries` is true, writes carry request IDs that can repeat. See `WriteRules` for `isUpgraded`. */
export function anyHistory(retries: boolean, isUpgraded = false): fc.Arbitrary<History> {
  return fc
    .tuple(
      fc.constantFrom<ConflictPolicy>('siblings', 'last-write-wins'),
      fc.array(anyStep, { minLength: 4, maxLength: 24 }),
    )
    .map(([policy, steps]) => played(policy, steps, retries, isUpgraded));
}

function played(
  policy: ConflictPolicy,
  steps: readonly Step[],
  retries: boolean,
  isUpgraded: boolean,
): History {
  let epoch = 0;
  let time = 0;
  const held: (VersionedRecord | undefined)[] = [undefined, undefined, undefined];
  const contexts: CausalContext[] = [emptyContext, emptyContext, emptyContext];
  const records: VersionedRecord[] = [{ clock: [], versions: [] }];
  const own = (at: number) => ({ replica: replicaId(3 - at), epochFloor: 0, nextEpoch: () => ++epoch });
  // The clock advances slowly, so that timestamps can tie.
  const tick = (after: number): number => Math.max(after + 1, Math.floor(time++ / 4));
  const bucket = { conflictPolicy: policy, siblingsMax: 100 };
  for (const step of steps) {
    const local = held[step.at];
    switch (step.kind) {
      case 'write': {
        const { how, request, value } = step;
        const context = contexts[step.at] as CausalContext;
        const intent: WriteIntent = {
          kind: 'write',
          // Each request has one body. 0 is a deletion.
          value:
            (retries && request > 0 ? request % 4 : value) === 0
              ? undefined
              : Uint8Array.of(retries && request > 0 ? request : value),
          causality: how === 'context' ? { kind: 'context', context } : { kind: 'blind', mode: how },
          expiry: value === 1 ? { kind: 'at', micros: 50 } : { kind: 'keep' },
          requestId: retries && request > 0 ? new Uint8Array(16).fill(request) : undefined,
        };
        const decision = decideWrite(local, intent, {
          bucket,
          own: own(step.at),
          nowMicros: time,
          tick,
          isUpgraded,
        });
        if (decision.kind === 'rejected') break;
        held[step.at] = decision.record;
        contexts[step.at] = decision.context;
        records.push(decision.record);
        break;
      }
      case 'touch': {
        const intent = {
          ...step,
          context: emptyContext,
          condition: undefined,
          expirySum: 1,
          requestId: undefined,
        };
        const decision = decideTouch(local, intent, {
          bucket,
          own: own(step.at),
          nowMicros: time,
          tick,
          isUpgraded,
        });
        if (decision.kind === 'rejected') break;
        held[step.at] = decision.record;
        records.push(decision.record);
        break;
      }
      case 'send': {
        if (local === undefined || step.to === step.at) break;
        const record = receiveRecord(held[step.to], local, policy, own(step.to));
        held[step.to] = record;
        records.push(record);
        break;
      }
      case 'read':
        contexts[step.to] = contextOf(local);
        break;
      case 'forget':
        held[step.at] = undefined;
        break;
    }
  }
  return { policy, records };
}
