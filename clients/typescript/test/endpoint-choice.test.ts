import { expect, test } from 'vitest';
import { AttemptHistory, EndpointPicker } from '../src/failover.ts';

test.for([
  { order: 'round-robin', usable: 'abc', expected: 'abca' },
  { order: 'round-robin', usable: 'ac', expected: 'acac' },
  { order: 'round-robin', usable: 'abc', avoided: 'a', expected: 'bcbc' },
  { order: 'round-robin', usable: 'a', avoided: 'a', expected: 'aaaa' },
  { order: 'round-robin', usable: 'abc', slow: 'b', silent: 'c', expected: 'aaaa' },
  { order: 'round-robin', usable: 'abc', avoided: 'a', slow: 'b', silent: 'c', expected: 'bbbb' },
  { order: 'round-robin', usable: 'abc', avoided: 'a', silent: 'bc', expected: 'aaaa' },
  { order: 'as-listed', usable: 'bc', expected: 'bbbb' },
  { order: 'as-listed', usable: '', avoided: 'a', expected: '' },
] as const)('$order picks $expected from $usable', (given) => {
  const { order, usable, avoided, slow, silent } = { avoided: '', slow: '', silent: '', ...given };
  const endpoints = [...'abc'].map((name) => ({
    name,
    health: { isEjected: (slow + silent).includes(name), mayLead: !silent.includes(name) },
  }));
  const picker = new EndpointPicker<(typeof endpoints)[number]>(order);
  const last = endpoints.find(({ name }) => name === avoided);
  const pick = () => picker.next(endpoints, ({ name }) => usable.includes(name), last)?.name;
  expect(Array.from({ length: 4 }, pick).join('')).toBe(given.expected);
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
