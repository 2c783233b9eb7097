/** Exits the process after its output is flushed, or when the output can't be written. */

import { writeSync } from 'node:fs';
import { collectGarbage } from '../env/collect-garbage.ts';
import { CLIENT_EXIT } from '../toolkit/exit-code.ts';

/** The exit code that shells report for SIGPIPE. */
const CLOSED_PIPE_EXIT = 141;

/**
 * Handles errors on the standard streams, and returns a function that exits the process. `server` and `dev` replace these
 * listeners, because a node must keep running if the process that reads its log exits.
 */
export function watchOutput(): (exitCode: number) => void {
  // This prevents a deadlock in `process.exit`, which joins V8's compiler threads (https://github.com/nodejs/node/issues/54918). If the
  // heap is over its limit, such a thread waits for the main thread to collect garbage, and no timer or signal handler can end that
  // wait. A full collection releases any waiting thread, and sets a new limit that leaves room for the remaining compilations.
  // Only client commands need this, because server/serving-exit.ts joins no threads.
  process.once('exit', collectGarbage);
  let exitCode: number | undefined;
  process.stdout.on('error', (error: NodeJS.ErrnoException) => {
    // The reader has closed the pipe, as in `kindred get KEY | head -c 10`. Exit silently like other Unix tools.
    if (error.code === 'EPIPE') process.exit(CLOSED_PIPE_EXIT);
    writeFinalError(`error: cannot write the result to standard output: ${error.message}\n`);
    process.exit(exitCode || CLIENT_EXIT.outputLost);
  });
  // Ignore errors on standard error, because the command can still succeed without its diagnostics.
  process.stderr.on('error', () => {});
  return (code) => {
    exitCode = code;
    // Exit explicitly, because native handles may still be open after a failed start. The callback runs once all output is flushed.
    // A failed write emits `error` after the callback, so wait for one more event-loop iteration.
    process.stdout.write('', () => setImmediate(() => process.exit(code)));
  };
}

function writeFinalError(text: string): void {
  try {
    writeSync(process.stderr.fd, text);
  } catch {
    // Standard error has failed too, so only the exit code reports the problem.
  }
}
