import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { SharedCalls } from './shared-calls.ts';
import { Turnstile } from './turnstile.ts';

function sharing(callsMax: number, deliveriesPerTick = 100) {
  const env = new FakeEnv();
  const started: (PromiseWithResolvers<string> & { requests: readonly string[] })[] = [];
  const execute = (requests: readonly string[]): Promise<string> => {
    const call = Promise.withResolvers<string>();
    started.push({ ...call, requests });
    return call.promise;
  };
  const deliveries = new Turnstile(deliveriesPerTick, env.timers.endOfTick);
  const calls = new SharedCalls({ timers: env.timers, deliveries, execute }, callsMax);
  const run = (name: string, request: string, isWanted = true) => calls.run(name, request, () => isWanted);
  const tick = (): Promise<void> => {
    env.settle();
    return new Promise(setImmediate);
  };
  return { started, run, tick };
}

test('shares a call that is waiting, but never one that has started', async () => {
  const { started, run, tick } = sharing(10);
  const early = [run('a', '1'), run('a', '2')];
  await tick();
  const late = run('a', '3');
  await tick();
  expect(started.map(({ requests }) => requests)).toEqual([['1', '2'], ['3']]);
  started[0]?.resolve('old');
  started[1]?.resolve('new');
  expect(await Promise.all([...early, late])).toEqual(['old', 'old', 'new']);
});

test('limits concurrent calls, skips unwanted ones, and continues after a failure', async () => {
  const { started, run, tick } = sharing(1);
  const failed = expect(run('a', '1')).rejects.toThrow('no majority');
  const unwanted = run('b', '2', false);
  void run('c', '3');
  await tick();
  expect(started).toHaveLength(1);
  started[0]?.reject(new Error('no majority'));
  await failed;
  await tick();
  expect(await unwanted).toBeUndefined();
  expect(started.map(({ requests }) => requests)).toEqual([['1'], ['3']]);
});

test('delivers a result to a few callers per tick', async () => {
  const { started, run, tick } = sharing(1, 2);
  let delivered = 0;
  for (let caller = 0; caller < 5; caller++) void run('a', '').then(() => delivered++);
  await tick();
  started[0]?.resolve('');
  await new Promise(setImmediate);
  expect(delivered).toBe(2);
  await tick();
  await tick();
  expect(delivered).toBe(5);
});
