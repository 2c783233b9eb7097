import { expect, test } from 'vitest';
import { AttemptHistory, EndpointPicker } from '../src/failover.ts';

test.for([
  { order: 'round-robin', usable: 'abc', avoided: undefined, expected: 'abca' },
  { order: 'round-robin', usable: 'ac', avoided: undefined, expected: 'acac' },
  { order: 'round-robin', usable: 'abc', avoided: 'a', expected: 'bcbc' },
  { order: 'round-robin', usable: 'a', avoided: 'a', expected: 'aaaa' },
  { order: 'as-listed', usable: 'bc', avoided: undefined, expected: 'bbbb' },
  { order: 'as-listed', usable: '', avoided: 'a', expected: '' },
] as const)('$order picks $expected from $usable', ({ order, usable, avoided, expected }) => {
  const picker = new EndpointPicker<string>(order);
  const pick = () => picker.next(['a', 'b', 'c'], (one) => usable.includes(one), avoided);
  expect(Array.from({ length: 4 }, pick).join('')).toBe(expected);
});

test('remembers the first endpoint that may have applied a write', () => {
  const history = new AttemptHistory<string>();
  history.failed('a', false);
  expect(history).toMatchObject({ isUncertain: false, origin: undefined });
  history.failed('b', true);
  history.failed('c', true);
  history.failed(undefined, false);
  expect(history).toMatchObject({ failures: 4, isUncertain: true, origin: 'b', last: 'c' });
});
