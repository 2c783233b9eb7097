/** Handles uncaught errors in `server` and `dev`. */

import { SERVER_EXIT } from '../toolkit/exit-code.ts';

export interface UncaughtErrorLog {
  /** Logs a connection error. The process keeps running afterward. */
  onBrokenConnection(error: Error): void;
  /** Logs any other error. The process exits afterward. */
  onBug(error: unknown): void;
}

const socketCalls: ReadonlySet<string | undefined> = new Set([
  'accept',
  'connect',
  'read',
  'shutdown',
  'write',
]);
/** Error codes that only sockets and pipes produce. A disk failure has other codes, and must end the process. */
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

/** Returns true for the errors that a socket or pipe emits when the other end or the network is gone. */
export function isBrokenConnection(error: unknown): error is Error {
  if (!(error instanceof Error)) return false;
  const { code, syscall } = error as NodeJS.ErrnoException;
  return socketCodes.has(code) && socketCalls.has(syscall);
}

/** Keeps the process alive after an uncaught connection error. Any other uncaught error ends it with exit code 1. */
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
