/**
 * The standard streams of `server` and `dev`. Unlike a client command, a node must never block on a slow reader or exit when the
 * reader is gone, because serving matters more than logging.
 */

import { LogOutput, type LogOutputDependencies } from '../observe/log-output.ts';
import { beforeExit, setBlocking } from './serving-exit.ts';

/** Opens a standard stream for logging. When the process exits, it makes one last attempt to write the buffered lines. */
export function openServingOutput(
  stream: NodeJS.WriteStream & { readonly fd: number },
  dependencies: LogOutputDependencies,
): LogOutput {
  ignoreErrors(stream);
  // Node.js does this for pipes but not for terminals, so Ctrl-S would freeze the node.
  setBlocking(stream, false);
  const output = new LogOutput(dependencies, stream.fd);
  beforeExit(() => output.finish());
  return output;
}

/** Ignores stream errors. Libraries may write to the stream directly, and a closed pipe must not crash the process. */
function ignoreErrors(stream: NodeJS.WriteStream): void {
  stream.removeAllListeners('error');
  stream.on('error', () => {});
}
