/** Collects the warnings that a node reports (`core/warning.ts`). */

import { isOneMachine } from '../core/layout/machines.ts';
import type { Warning } from '../core/warning.ts';
import type { NodeParts } from './wiring.ts';

export function warningsOf({ layout }: NodeParts): readonly Warning[] {
  const { members, buckets } = layout.map.present;
  if (isOneMachine(members)) return [];
  return buckets
    .filter(({ conflictPolicy, replication }) => conflictPolicy === 'linearizable' && replication === 1)
    .map(({ name }) => ({ kind: 'single-replica', subject: name }));
}
