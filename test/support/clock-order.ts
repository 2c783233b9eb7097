import { descends, type VectorClock } from '../../src/core/causality/clocks.ts';

export type ClockOrder = 'equal' | 'before' | 'after' | 'concurrent';

export function compareClocks(a: VectorClock, b: VectorClock): ClockOrder {
  const after = descends(a, b);
  const before = descends(b, a);
  if (after && before) return 'equal';
  if (after) return 'after';
  return before ? 'before' : 'concurrent';
}
