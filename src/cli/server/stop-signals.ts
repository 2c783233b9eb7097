/** The signals that ask a command that serves to stop. */

import { isatty } from 'node:tty';

const standardStreams = [0, 1, 2];

/**
 * Calls `stop` for each signal that asks this process to stop: SIGTERM, SIGINT, and SIGHUP when its terminal is closed. Returns a
 * function that removes the listeners.
 *
 * A process without a terminal was started with nohup or by a service manager, and shall outlive the terminal that it was
 * started from, so SIGHUP does nothing there. Node has already undone the setting by which nohup says so.
 */
export function onStopSignal(stop: (signal: string) => void): () => void {
  const hasTerminal = standardStreams.some((fd) => isatty(fd));
  let hungUp = false;
  const onHangup = (signal: string): void => {
    // The shell and the kernel each send one when a terminal is closed, so the second is no order to hurry.
    if (!hasTerminal || hungUp) return;
    hungUp = true;
    stop(signal);
  };
  process.on('SIGTERM', stop);
  process.on('SIGINT', stop);
  process.on('SIGHUP', onHangup);
  return () => {
    process.off('SIGTERM', stop);
    process.off('SIGINT', stop);
    process.off('SIGHUP', onHangup);
  };
}
