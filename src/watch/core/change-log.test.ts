import fc from 'fast-check';
import { expect, test } from 'vitest';
import { type PartitionId, partitionId } from '../../core/identity.ts';
import { ChangeLog } from './change-log.ts';

interface Change {
  readonly partition: number;
  readonly key: Uint8Array;
}

const changes: fc.Arbitrary<readonly Change[]> = fc.array(
  fc.record({ partition: fc.nat(65_535), key: fc.uint8Array({ minLength: 1, maxLength: 300 }) }),
  { maxLength: 2_000 },
);

function shownBehind(log: ChangeLog, position: number, max: number): (Change & { position: number })[] {
  const shown: (Change & { position: number })[] = [];
  log.readAfter(position, max, (partition: PartitionId, key, at) =>
    shown.push({ partition, key: key.slice(), position: at }),
  );
  return shown;
}

test('returns the retained changes in order and without gaps', () => {
  fc.assert(
    fc.property(changes, fc.nat(), fc.integer({ min: 1, max: 200 }), (all, from, max) => {
      const log = new ChangeLog(1, 64 * 1024);
      for (const [at, { partition, key }] of all.entries())
        expect(log.append(partitionId(partition), key)).toBe(at + 1);
      expect(log.end).toBe(all.length);
      expect(log.bytes).toBeLessThanOrEqual(64 * 1024);
      const held = log.end - log.first + 1;
      const position = log.first - 1 + (from % (held + 1));
      const expected = all
        .slice(position, position + max)
        .map((change, at) => ({ ...change, position: position + at + 1 }));
      expect(shownBehind(log, position, max)).toEqual(expected);
      expect(log.reachesBackTo(log.first - 2)).toBe(false);
      expect(log.reachesBackTo(log.end + 1)).toBe(false);
    }),
    { numRuns: 50 },
  );
});

test('a full log drops the oldest changes and keeps most of the others', () => {
  const log = new ChangeLog(1, 1024 * 1024);
  const key = new Uint8Array(60);
  for (let count = 0; count < 100_000; count++) log.append(partitionId(7), key);
  expect(log.bytes).toBeLessThanOrEqual(1024 * 1024);
  expect(log.end - log.first + 1).toBeGreaterThan(15_000);
  expect(log.reachesBackTo(0)).toBe(false);
});
