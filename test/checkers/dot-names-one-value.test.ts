import { expect, test } from 'vitest';
import { dotNamesOneValue } from './dot-names-one-value.ts';
import { HandMadeHistory } from './hand-made-history.ts';

function violations(history: HandMadeHistory): readonly string[] {
  const run = history.run();
  return run.keys.flatMap((key) => dotNamesOneValue(key, run).map((violation) => violation.message));
}

const v1 = { dot: 'a1', value: 'v1' };

test('accepts a dot that has the same value everywhere', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 5, 'a1')
    .witness(v1, 1)
    .read(6, 7, 'a1', [v1])
    .rest('a1', [v1]);
  expect(violations(history)).toEqual([]);
});

test('reports two values with one dot on disks', () => {
  const history = new HandMadeHistory().witness(v1, 1).witness({ dot: 'a1', value: 'v2' }, 9, { node: 'n2' });
  expect(violations(history)).toEqual([
    expect.stringMatching(/^1\/1\/1: n2 stored one version at 9 ms: fingerprints/),
  ]);
});

test('reports two values with one dot in responses', () => {
  const history = new HandMadeHistory().read(1, 2, 'a1', [v1]).read(3, 4, 'a1', [{ dot: 'a1', value: 'v2' }]);
  expect(violations(history)).toEqual([expect.stringContaining('values "v1" and "v2" under one dot')]);
});

test('reports a value and a deletion with one dot', () => {
  const history = new HandMadeHistory().read(1, 2, 'a1', [v1]).rest('a1', [{ dot: 'a1' }]);
  expect(violations(history)).toEqual([expect.stringContaining('values "v1" and "deletion"')]);
});

test('compares clocks, timestamps and expiry times', () => {
  const differing = [
    { ...v1, clock: 'b1' },
    { ...v1, writtenAt: 7 },
    { ...v1, expiresAt: 7 },
  ];
  for (const other of differing) {
    expect(violations(new HandMadeHistory().read(1, 2, 'a1', [v1]).read(3, 4, 'a1', [other]))).toHaveLength(
      1,
    );
  }
});

test('treats an expired value as the same version', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 1, 'a1')
    .read(1, 2, 'a1', [{ ...v1, expiresAt: 7 }])
    .read(8, 9, 'a1 b1', [
      { dot: 'a1', expiresAt: 7 },
      { dot: 'b1', value: 'v2' },
    ]);
  expect(violations(history)).toEqual([]);
});

test('checks a value against its write even after the version was seen expired', () => {
  const history = new HandMadeHistory()
    .put('v1', 0, 1, 'a1')
    .read(8, 9, 'a1', [{ dot: 'a1', expiresAt: 7 }])
    .read(10, 11, 'a1', [{ dot: 'a1', value: 'v9', expiresAt: 7 }]);
  expect(violations(history)).toEqual([
    expect.stringContaining('its value is "v9", but it is the dot of put 1'),
  ]);
});

test('reports two writes that returned the same dot', () => {
  expect(violations(new HandMadeHistory().put('v1', 0, 5, 'a1').put('v2', 6, 9, 'a1'))).toEqual([
    expect.stringContaining('both returned the dot 1/1/1'),
  ]);
});

test('allows retries to return the same dot', () => {
  const id = { write: 1, requestId: 'aa' };
  expect(violations(new HandMadeHistory().put('v1', 0, 5, 'a1', id).put('v1', 6, 9, 'a1', id))).toEqual([]);
});

test('reports a dot that carries the value of another write', () => {
  const history = new HandMadeHistory().put('v1', 0, 5, 'a1').read(6, 7, 'a1', [{ dot: 'a1', value: 'v2' }]);
  expect(violations(history)).toEqual([
    expect.stringContaining('its value is "v2", but it is the dot of put 1 of "v1"'),
  ]);
  const deletion = new HandMadeHistory().put('v1', 0, 5, 'a1').witness({ dot: 'a1' }, 3);
  expect(violations(deletion)).toEqual([expect.stringContaining('it is a deletion')]);
});

test('reports a clock that covers its own dot, and an invalid epoch', () => {
  expect(violations(new HandMadeHistory().read(1, 2, 'a1', [{ ...v1, clock: 'a1' }]))).toEqual([
    expect.stringContaining('its clock covers its own dot'),
  ]);
  expect(violations(new HandMadeHistory().read(1, 2, 'a1', [{ dot: 'a.0.1', value: 'v1' }]))).toHaveLength(1);
});

test('allows reusing an unseen dot that was lost in a power failure', () => {
  const history = (lossMs: number): HandMadeHistory =>
    new HandMadeHistory()
      .witness(v1, 1)
      .loss('n1', lossMs, 'unsynced')
      .witness({ dot: 'a1', value: 'v2' }, 9);
  expect(violations(history(5))).toEqual([]);
  expect(violations(history(10))).toHaveLength(1);
  expect(violations(history(5).read(2, 3, 'a1', [v1]))).toHaveLength(1);
  const spread = new HandMadeHistory().witness(v1, 1, { alsoStoredBy: 'n2' }).loss('n1', 5, 'unsynced');
  expect(violations(spread.witness({ dot: 'a1', value: 'v2' }, 9))).toHaveLength(1);
});
