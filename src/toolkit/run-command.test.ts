import { expect, onTestFinished, test, vi } from 'vitest';
import { CommandRun } from './run-command.ts';

test('a command that catches Ctrl-C survives the copy that npx forwards, but not a second Ctrl-C', () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const others = process.listeners('SIGINT');
  const own = () => process.rawListeners('SIGINT').slice(others.length);
  const run = new CommandRun({ close() {} } as never, { json: true } as never, {} as never);
  onTestFinished(() => run.close());
  const signal = run.catchInterrupt();
  for (const listener of own()) listener('SIGINT');
  vi.advanceTimersByTime(20);
  // Without a listener, SIGINT ends the process.
  expect([signal.aborted, own().length]).toEqual([true, 1]);
  vi.advanceTimersByTime(400);
  expect(own()).toEqual([]);
});
