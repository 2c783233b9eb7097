import { expect, test } from 'vitest';
import { KeyQueues, type QueuedTransaction, runningMax } from './key-queues.ts';

const on = (keys: string, more?: Partial<QueuedTransaction>): QueuedTransaction => ({
  names: [...keys],
  bytes: 1,
  arrivedMs: 0,
  deadlineMs: 1_000,
  ...more,
});
const never = (): boolean => false;

/** Returns queues in which each of these keys has as many running transactions as it may have. */
function busy(keys: string) {
  const queues = new KeyQueues({ waitingMax: 90, waitingBytesMax: 9_000 });
  const running = [...keys].flatMap((key) => Array.from({ length: runningMax }, () => on(key)));
  for (const item of running) expect(queues.add(item)).toBe('running');
  const wait = (count: number, key = 'a') =>
    Array.from({ length: count }, (_, bytes) => on(key, { bytes })).filter(
      (item) => queues.add(item) === 'waiting',
    );
  const finishOne = (isAbandoned = false) => {
    const started = queues.finish(running.shift() as QueuedTransaction, isAbandoned);
    running.push(...started);
    return started;
  };
  return { queues, running, wait, finishOne };
}

test('transactions on a busy key start in order, and do not delay their other keys', () => {
  const { queues, wait, finishOne } = busy('a');
  const waiting = wait(10, 'ab');
  expect(queues.add(on('b'))).toBe('running');
  expect(waiting.flatMap(() => finishOne())).toEqual(waiting);
});

test('a transaction on two busy keys starts when its turn comes in the longer queue', () => {
  const { queues, wait, finishOne } = busy('ab');
  const waiting = [...wait(1, 'a'), on('ba')];
  expect(queues.add(waiting[1] as QueuedTransaction)).toBe('waiting');
  expect([...finishOne(), ...finishOne()]).toEqual(waiting);
});

test('the number and the bytes of waiting transactions are limited, and one key leaves room for others', () => {
  const { queues, wait } = busy('ab');
  expect(queues.add(on('a', { bytes: 9_001 }))).toBe('full');
  expect([wait(100, 'a').length, wait(100, 'b').length]).toEqual([81, 9]);
  queues.shed(0, () => true);
  expect(queues.add(on('a', { bytes: 9_000 }))).toBe('waiting');
});

test('halfway to their deadline, the transactions that the queue is too slow for are shed', () => {
  const { queues, wait, finishOne } = busy('a');
  const waiting = wait(50);
  for (let count = 0; count < 20; count++) finishOne();
  expect(queues.shed(499, never)).toEqual([]);
  // At 20 in 500 ms, 16 more finish in the next 400 ms, and 4 of those are already running.
  expect(queues.shed(500, never)).toEqual(waiting.slice(32));
  expect(queues.shed(900, never)).toEqual(waiting.slice(20, 32));
});

test('after a running transaction is abandoned, the newest ones go first for a while', () => {
  const { wait, finishOne } = busy('a');
  const waiting = wait(20);
  const started = waiting.flatMap((_, at) => finishOne(at === 0));
  expect(started).toEqual([...waiting.slice(4).reverse(), ...waiting.slice(0, 4)]);
});

test('a start time follows those seen for the same key, until the key is idle', () => {
  const { queues, running, finishOne } = busy('a');
  const [first, second] = running as [QueuedTransaction, QueuedTransaction];
  expect(queues.startTimeOf(first, 100)).toBe(100);
  queues.observe(first, 500);
  expect(queues.startTimeOf(second, 101)).toBe(501);
  while (running.length > 0) finishOne();
  queues.add(first);
  expect(queues.startTimeOf(first, 102)).toBe(102);
});
