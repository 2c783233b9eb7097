/** The destination of an export: standard output or a file, which is compressed if its name ends in `.gz`. */

import { constants, createWriteStream } from 'node:fs';
import { copyFile, open, realpath, stat, truncate } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { finished } from 'node:stream/promises';
import { createGzip } from 'node:zlib';
import { printData, type Terminal, UsageError } from '../toolkit/output/terminal.ts';
import { WorkDirectory } from '../toolkit/work-directory.ts';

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

/** Ends the name of a file that has no way to show that it is unfinished. */
export const partialSuffix = '.partial';
const compressedName = /\.gz(\.partial)?$/;

/** Creates a file, which must not exist. Throws UsageError. */
export async function fileOutput(path: string): Promise<LineOutput> {
  try {
    await (await open(path, 'wx')).close();
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === undefined) throw error;
    const problem =
      code === 'EEXIST' ? 'already exists: choose another name' : `cannot be written: ${message}`;
    throw new UsageError(`${path} ${problem}`, { cause: error });
  }
  return appendingOutput(path, 0);
}

/**
 * Lets `write` continue an export after the first `keepBytes` of its file. The output goes to a copy, which replaces the file when
 * `write` calls `publish`. Appending in place would corrupt the file if the same resume command ran twice. `hasMore` is true if the
 * file is longer than `keepBytes`. Throws UsageError.
 */
export async function withResumedFile<Result>(
  path: string,
  keepBytes: number,
  write: (
    output: LineOutput,
    file: { readonly hasMore: boolean; publish(): Promise<void> },
  ) => Promise<Result>,
): Promise<Result> {
  const target = await realpath(path).catch((cause: Error) => {
    throw new UsageError(`${path} cannot be written: ${cause.message}`, { cause });
  });
  const name = basename(target);
  const takenOver = `another export has taken over ${path}, so this one has stopped`;
  return await WorkDirectory.use({ parent: dirname(target), subject: name, takenOver }, async (work) => {
    const { size } = await stat(target);
    if (size < keepBytes)
      throw new UsageError(
        `${path} has ${size} bytes, but the export had written ${keepBytes}: start the export over`,
      );
    const copy = join(work.path, name);
    await copyFile(target, copy, constants.COPYFILE_FICLONE);
    await truncate(copy, keepBytes);
    const file = { hasMore: size > keepBytes, publish: () => work.publish(name) };
    return await write(appendingOutput(copy, keepBytes, compressedName.test(path)), file);
  });
}

function appendingOutput(
  path: string,
  start: number,
  isCompressed: boolean = compressedName.test(path),
): LineOutput {
  // Never create the file here. If another run has removed it, the new file would lack its beginning.
  const file = createWriteStream(path, { flags: 'r+', start, flush: true });
  // gzip treats concatenated streams as one file.
  const input = isCompressed ? createGzip(compression) : file;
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
