import { execFile } from 'node:child_process';

/**
 * Tells systemd that this process has started, if a unit with `Type=notify` runs it. Until then, `systemctl start` waits, and fails if the
 * process exits. Node.js can't write to a Unix datagram socket, so systemd's own program sends the message.
 */
export function notifyStarted(warn: (text: string) => void): void {
  if (!process.env['NOTIFY_SOCKET']) return;
  execFile('systemd-notify', ['--ready'], (error) => {
    if (error !== null) warn(`could not tell systemd that the service has started: ${error.message}`);
  });
}

const checkIntervalMs = 250;

/**
 * Reports a start that has waited for `limitMs` in total, whatever it is waiting for. Some waits have no limit, such as those for DNS or
 * for peers that the operator starts only after `systemctl start` has returned. Only the event loop's idle time counts, so a start that
 * fails without waiting is not reported, even on a slow machine.
 */
export class StartReport {
  readonly #report: () => void;
  #timer: NodeJS.Timeout | undefined;

  constructor(report: () => void, limitMs: number) {
    this.#report = report;
    const began = performance.eventLoopUtilization();
    this.#timer = setInterval(() => {
      if (performance.eventLoopUtilization(began).idle >= limitMs) this.send();
    }, checkIntervalMs).unref();
  }

  /** Reports the start now, unless it has already been reported or canceled. */
  send(): void {
    if (this.#timer === undefined) return;
    this.cancel();
    this.#report();
  }

  cancel(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }
}
