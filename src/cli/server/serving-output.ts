/**
 * Standard output and standard error of a command that serves (`server`, `dev`). A client command may wait for a slow reader, and
 * may end when its reader is gone. A node may do neither, because serving matters more than its log.
 */

import { LogOutput, type LogOutputDependencies } from '../../observe/log-output.ts';

/** Opens one of the standard streams of this process. At the end of the process the lines that wait get a last chance. */
export function openServingOutput(
  stream: NodeJS.WriteStream & { readonly fd: number },
  dependencies: LogOutputDependencies,
): LogOutput {
  ignoreErrors(stream);
  doNotBlock(stream);
  const output = new LogOutput(dependencies, stream.fd);
  process.once('exit', () => output.finish());
  return output;
}

/** Libraries may still print to the stream themselves. If its reader is gone by then, that is no reason to end. */
function ignoreErrors(stream: NodeJS.WriteStream): void {
  stream.removeAllListeners('error');
  stream.on('error', () => {});
}

/**
 * Node opens a pipe without blocking, but has a terminal block: Ctrl-S would stop the node. Files have no handle, and never say
 * "try again". Node has no public function for this, and restores the mode of the descriptor when the process exits.
 */
function doNotBlock(stream: NodeJS.WriteStream): void {
  const { _handle } = stream as { _handle?: { setBlocking?(blocking: boolean): void } };
  _handle?.setBlocking?.(false);
}
