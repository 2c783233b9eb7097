import { expect, test } from 'vitest';
import { GossipState } from './gossip-state.ts';

test.each(['neither', 'a', 'b'])(
  'gossip recovers from clocks that were far ahead if %s restarts',
  (restarted) => {
    const [corrected, ahead] = [1e15, 2e15];
    const start = (self: string, generation: number) =>
      new GossipState({ self, members: ['a', 'b'], generation });
    const sync = (from: GossipState, to: GossipState, wallMicros: number) => {
      const { deltas, wanted } = to.response(from.digests(1_000, 0), 1_000, 0, wallMicros);
      from.merge(deltas, wallMicros);
      to.merge(from.deltas(wanted, 1_000, 0, wallMicros), wallMicros);
    };
    let [a, b] = [start('a', ahead), start('b', ahead)];
    a.set('key', 'old');
    sync(a, b, ahead);
    if (restarted === 'a') a = start('a', corrected);
    if (restarted === 'b') b = start('b', corrected);
    a.set('key', 'new');
    sync(a, b, corrected);
    sync(b, a, corrected);
    expect(b.get('a', 'key')).toBe('new');
  },
);
