/** Standard input as an import reads it. */

import { addAbortSignal, Readable } from 'node:stream';
import { setImmediate } from 'node:timers/promises';
import type { CommandRun } from '../toolkit/run-command.ts';
import { type Input, openStream } from './input-text.ts';

/** How long an import waits for its first rows before it says so. */
const quietMsMax = 2_000;

/** Reads the beginning of standard input. Throws UsageError. */
export async function openPipe(run: CommandRun, encoding: string | undefined): Promise<Input> {
  const notice = setTimeout(() => {
    if (run.terminal.errIsTerminal)
      run.note('waiting for standard input: the import starts once it has enough to detect the format');
  }, quietMsMax);
  return await openStream(pipedBytes(run), 'standard input', encoding).finally(() => clearTimeout(notice));
}

/** Returns standard input as a stream that fails after Ctrl-C, instead of ending or waiting for more data. */
export function pipedBytes({ terminal, interrupted }: CommandRun): Readable {
  async function* chunks(): AsyncGenerator<Buffer, void> {
    yield* addAbortSignal(interrupted, terminal.stdin);
    // Ctrl-C also kills the program that writes to the pipe, possibly in the middle of a row. The event loop can report the end of
    // the pipe one iteration before the signal, so wait for the signal before the last row counts as complete.
    await setImmediate();
    await setImmediate();
    interrupted.throwIfAborted();
  }
  return Readable.from(chunks());
}
