import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { ReadFailures } from './read-failures.ts';

test('reads count as failing only while failures keep coming', () => {
  const env = new FakeEnv();
  const failures = new ReadFailures(env);
  const reports: boolean[] = [];
  failures.onChange((isFailing) => reports.push(isFailing));
  for (const pauseMs of [100, 60_000, 1_000, 1_000]) {
    failures.failed();
    expect(reports).toEqual([]);
    env.advance(pauseMs);
  }
  for (const pauseMs of [9_000, 9_000]) {
    failures.failed();
    env.advance(pauseMs);
    expect(reports).toEqual([true]);
  }
  env.advance(1_000);
  expect(reports).toEqual([true, false]);
});
