/** Where exported lines go: standard output, or a file, compressed if its name ends in `.gz`. */

import { createWriteStream } from 'node:fs';
import { open, stat, truncate } from 'node:fs/promises';
import { finished } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { printData, type Terminal, UsageError } from '../output/terminal.ts';

export interface LineOutput {
  /** Resolves when more may be written. */
  write(lines: string): Promise<void>;
  /** Resolves with the size of the file once all is on the disk. 0: it is no file. */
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

/** Compressing more would take longer than exporting. */
const compression = { level: 1 };

/** `keepBytes`: go on behind so many bytes of the file. `undefined`: it must not exist. Throws UsageError. */
export async function fileOutput(path: string, keepBytes: number | undefined): Promise<LineOutput> {
  try {
    if (keepBytes === undefined) await (await open(path, 'wx')).close();
    else await cutTo(path, keepBytes);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === undefined) throw error;
    const problem =
      code === 'EEXIST' ? 'exists already: choose another name' : `cannot be written: ${message}`;
    throw new UsageError(`${path} ${problem}`, { cause: error });
  }
  const file = createWriteStream(path, { flags: 'a', flush: true });
  // Parts of a compressed file that follow each other are one file to gzip.
  const input = path.endsWith('.gz') ? createGzip(compression) : file;
  if (input !== file) input.pipe(file);
  let failure: Error | undefined;
  file.on('error', (error) => {
    failure = error;
    input.destroy();
  });
  /** Called when more may be written, or never will be. */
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
    throw new UsageError(`${path} has ${size} bytes, and the export had written ${bytes}: begin anew`);
  await truncate(path, bytes);
}
