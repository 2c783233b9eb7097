import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { Deadlines } from './deadlines.ts';

test('one timer fires each pending deadline on time, and no others', () => {
  const env = new FakeEnv();
  const reported: string[] = [];
  const deadlines = new Deadlines<string>(env, (item) =>
    reported.push(`${item} at ${env.clock.monotonicMs()}`),
  );
  deadlines.add('late', 300);
  deadlines.add('early', 100);
  deadlines.add('ended', 200);
  deadlines.add('with it', 300);
  expect(env.timersPending).toBe(1);
  deadlines.delete('ended');
  env.advance(250);
  expect(reported).toEqual(['early at 100']);
  env.advance(250);
  expect(reported).toEqual(['early at 100', 'late at 300', 'with it at 300']);
  expect(env.timersPending).toBe(0);
});
