import { expect, onTestFinished, test, vi } from 'vitest';
import { onStopSignal } from './stop-signals.ts';

test('a Ctrl-C that npm forwards counts once, but a later one counts again', () => {
  vi.useFakeTimers();
  onTestFinished(() => void vi.useRealTimers());
  const signals: string[] = [];
  onTestFinished(onStopSignal((signal) => signals.push(signal)));
  const onInterrupt = process.listeners('SIGINT').at(-1) as NodeJS.SignalsListener;
  onInterrupt('SIGINT');
  vi.advanceTimersByTime(20);
  onInterrupt('SIGINT');
  expect(signals).toEqual(['SIGINT']);
  vi.advanceTimersByTime(400);
  onInterrupt('SIGINT');
  expect(signals).toEqual(['SIGINT', 'SIGINT']);
});

test.each(['SIGUSR1', 'SIGUSR2'] as const)('%s has a listener, which ignores it', (signal) => {
  const before = process.listeners(signal);
  const stop = vi.fn();
  onTestFinished(onStopSignal(stop));
  const added = process.listeners(signal).filter((listener) => !before.includes(listener));
  expect(added).toHaveLength(1);
  for (const listener of added) listener(signal);
  expect(stop).not.toHaveBeenCalled();
});
