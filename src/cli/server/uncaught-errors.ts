/** What a command that serves does with an error that nobody has caught. */

import { SERVER_EXIT } from '../exit-code.ts';

/** Where uncaught errors are told. */
export interface UncaughtErrorLog {
  /** A connection broke, and the process goes on. */
  onBrokenConnection(error: Error): void;
  /** The process ends after this call. */
  onBug(error: unknown): void;
}

const socketCalls: ReadonlySet<string | undefined> = new Set([
  'accept',
  'connect',
  'read',
  'shutdown',
  'write',
]);
/** Errors that only sockets and pipes have. A failed disk has others, and must end the process. */
const socketCodes: ReadonlySet<string | undefined> = new Set([
  'ECONNABORTED',
  'ECONNREFUSED',
  'ECONNRESET',
  'EHOSTUNREACH',
  'ENETDOWN',
  'ENETRESET',
  'ENETUNREACH',
  'ENOTCONN',
  'EPIPE',
  'ETIMEDOUT',
]);

/** Whether this is what a socket or pipe emits when the other end, or the network between, is gone. */
export function isBrokenConnection(error: unknown): error is Error {
  if (!(error instanceof Error)) return false;
  const { code, syscall } = error as NodeJS.ErrnoException;
  return socketCodes.has(code) && socketCalls.has(syscall);
}

/** From now on a broken connection does not end this process. Any other uncaught error still does, with exit code 1. */
export function surviveBrokenConnections(log: UncaughtErrorLog): void {
  process.on('uncaughtException', (error: unknown) => {
    if (isBrokenConnection(error)) {
      log.onBrokenConnection(error);
      return;
    }
    log.onBug(error);
    process.exit(SERVER_EXIT.failed);
  });
}
