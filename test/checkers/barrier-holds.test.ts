import { expect, test } from 'vitest';
import { barrierHolds } from './barrier-holds.ts';
import { type HandMadeHistory, inRegions, through } from './hand-made-history.ts';
import { knownVersions } from './known-versions.ts';

/** Returns the violations of a barrier from 100 ms to 200 ms, after which u2's record has the given clock. */
function check(history: HandMadeHistory, clock = ''): readonly string[] {
  const key = history.rest('a1', [], 'u1').rest(clock, [], 'u2').history();
  const barrier = { region: 'us', startedMs: 100, endedMs: 200 };
  return barrierHolds({ ...key, writes: knownVersions(key).doneWrites }, history.run(), barrier).map(
    ({ message }) => message,
  );
}

const written = (untilMs = 50, settings = through('eu', 'local-one', 1)): HandMadeHistory =>
  inRegions().put('v1', 40, untilMs, 'a1', settings);

test('every replica must hold every earlier write, whatever its level', () => {
  expect(check(written())).toEqual([expect.stringMatching(/put 1 .* is not durable on u2$/)]);
  expect(check(written(), 'a1')).toEqual([]);
});

test('a write that only hints acknowledged counts too', () => {
  expect(check(written(50, through('eu', 'any', 0, 1)))).toHaveLength(1);
});

test('a write that was acknowledged after the start may be missing', () => {
  expect(check(written(101))).toEqual([]);
});

test('a loss excuses a replica only if it destroyed the write, or struck the replica after the start', () => {
  const onTwo = (): HandMadeHistory => written(50, through('eu', 'local-quorum', 2));
  expect(check(written().loss('e1', 60, 'everything'))).toEqual([]);
  expect(check(onTwo().loss('u2', 150, 'everything'))).toEqual([]);
  expect(check(onTwo().loss('u2', 60, 'everything'))).toHaveLength(1);
  expect(check(onTwo().loss('u2', 150, 'unsynced'))).toHaveLength(1);
});
