/** The destination of an export: standard output or a file, which is compressed if its name ends in `.gz`. */

import { createWriteStream } from 'node:fs';
import { open, stat, truncate } from 'node:fs/promises';
import { finished } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { printData, type Terminal, UsageError } from '../output/terminal.ts';

export interface LineOutput {
  /** Resolves when the output can accept more. */
  write(lines: string): Promise<void>;
  /** Resolves with the file's size once it is fsynced, or with 0 for standard output. */
  close(): Promise<number>;
}

export function standardOutput(terminal: Terminal): LineOutput {
  return {
    async write(lines) {
      printData(terminal, lines);
      await terminal.outTaken?.();
    },
    close: async () => 0,
  };
}

/** Use the fastest gzip level. At higher levels, compression would be the bottleneck of the export. */
const compression = { level: 1 };

/**
 * Opens a file for appending, after truncating it to `keepBytes`. Without `keepBytes`, the file must not exist. Throws UsageError.
 */
export async function fileOutput(path: string, keepBytes: number | undefined): Promise<LineOutput> {
  try {
    if (keepBytes === undefined) await (await open(path, 'wx')).close();
    else await cutTo(path, keepBytes);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === undefined) throw error;
    const problem =
      code === 'EEXIST' ? 'already exists: choose another name' : `cannot be written: ${message}`;
    throw new UsageError(`${path} ${problem}`, { cause: error });
  }
  const file = createWriteStream(path, { flags: 'a', flush: true });
  // gzip treats concatenated streams as one file.
  const input = path.endsWith('.gz') ? createGzip(compression) : file;
  if (input !== file) input.pipe(file);
  let failure: Error | undefined;
  file.on('error', (error) => {
    failure = error;
    input.destroy();
  });
  /** Called when the stream drains or closes. */
  let goOn = (): void => {};
  input.on('drain', () => goOn()).on('close', () => goOn());
  const check = (): void => {
    if (failure !== undefined)
      throw new UsageError(`${path} cannot be written: ${failure.message}`, { cause: failure });
  };
  return {
    async write(lines) {
      check();
      if (!input.write(lines))
        await new Promise<void>((resolve) => {
          goOn = resolve;
        });
      check();
    },
    async close() {
      input.end();
      await finished(file).catch(check);
      check();
      return (await stat(path)).size;
    },
  };
}

async function cutTo(path: string, bytes: number): Promise<void> {
  const { size } = await stat(path);
  if (size < bytes)
    throw new UsageError(
      `${path} has ${size} bytes, but the export had written ${bytes}: start the export over`,
    );
  await truncate(path, bytes);
}
