import { expect, test } from 'vitest';
import { SharedWait } from './shared-wait.ts';

const turn = (): Promise<void> => new Promise((resolve) => setImmediate(resolve));

test('notifies the waiters of a promise in order, including late ones', async () => {
  const reported: unknown[] = [];
  const waiting = new SharedWait<string>((item, error) => reported.push([item, error]));
  const [first, second] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
  waiting.add(first.promise, 'a');
  waiting.add(first.promise, 'b');
  waiting.add(second.promise, 'c');
  waiting.add(first.promise, 'd');
  expect([...waiting]).toEqual(['a', 'b', 'c', 'd']);
  first.resolve();
  await turn();
  expect(reported.splice(0)).toEqual([
    ['a', undefined],
    ['b', undefined],
    ['d', undefined],
  ]);
  waiting.add(first.promise, 'e');
  second.reject('broken');
  await turn();
  expect(reported).toEqual(
    expect.arrayContaining([
      ['e', undefined],
      ['c', 'broken'],
    ]),
  );
  expect([...waiting]).toEqual([]);
});
