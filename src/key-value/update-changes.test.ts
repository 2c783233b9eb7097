import { expect, test } from 'vitest';
import { Change } from '../gen/kindred/v1/kv.ts';
import { storedLimits } from './stored-limits.ts';
import { changesOf, linearizableChangesOf } from './update-changes.ts';

function change($case: 'set' | 'onceSet', list: 'add' | 'remove', count: number): Change {
  return Change.fromPartial({ change: { $case, value: { [list]: Array(count).fill(Buffer.from('a')) } } });
}

test.for([changesOf, linearizableChangesOf])(
  'the members that an update stores count together (%#)',
  (convert) => {
    const changes = [
      change('set', 'add', 10_000),
      change('onceSet', 'add', 5_000),
      change('onceSet', 'remove', 5_000),
      change('set', 'remove', 30_000),
    ];
    expect(convert(changes, storedLimits, storedLimits)).toHaveLength(4);
    expect(() => convert([...changes, change('set', 'add', 1)], storedLimits, storedLimits)).toThrow(
      expect.objectContaining({
        failure: expect.objectContaining({ problem: expect.stringContaining('has 20,001 set members') }),
      }),
    );
  },
);
