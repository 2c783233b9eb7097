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
