/** Reads a file or standard input as a stream of text: decompresses it and decodes it strictly. */

import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { rethrowUnreadable, textOf } from '../backup/line-reader.ts';
import { UsageError } from '../toolkit/output/terminal.ts';

/** An input whose beginning has been read, so that its format can be detected without reading it twice. */
export interface Input {
  /** The path, or "standard input". */
  readonly name: string;
  readonly head: string;
  /** True if `head` is the entire text. */
  readonly isComplete: boolean;
  /** The entire text, including `head`. It can be iterated only once. Iteration may throw UsageError. */
  readonly chunks: AsyncIterable<string>;
  /** How much of the file has been read, from 0 to 1. Undefined for a pipe. */
  fraction(): number | undefined;
  close(): void;
}

/** Format detection sees at least this many characters. */
const headLength = 64 * 1024;
/**
 * If the first line is longer than `headLength`, format detection reads up to this many characters to find the end of the line.
 * That lets it distinguish a long row from a document that has only one line.
 */
const longHeadLength = 4 * 1024 * 1024;
const advice =
  "Name the file's encoding, such as --encoding windows-1252 for a CSV file from Excel in Western Europe or the Americas, or save it as UTF-8";

/** The magic numbers, in Latin-1, of files that are often mistaken for text. */
const signatures: readonly (readonly [string, string])[] = [
  ['PK\x03\x04', 'is an Excel workbook or a ZIP archive. Save it as "CSV UTF-8", or unzip it'],
  ['\xd0\xcf\x11\xe0', 'is an Excel workbook. Save it as "CSV UTF-8"'],
  ['PAR1\x15', 'is a Parquet file. Convert it to CSV or JSON Lines'],
  ['SQLite f', 'is an SQLite database. Export a table with: sqlite3 -header -csv'],
  ['\x28\xb5\x2f\xfd', 'is compressed with Zstandard. Pipe it through: zstd -dc'],
  ['\xfd7zXZ', 'is compressed with xz. Pipe it through: xz -dc'],
  ['BZh91AY', 'is compressed with bzip2. Pipe it through: bzip2 -dc'],
  ['\xff\xfe\0\0', 'is encoded in UTF-32. Save it as UTF-8'],
  ['\0\0\xfe\xff', 'is encoded in UTF-32. Save it as UTF-8'],
];

/** `encoding` applies unless the file starts with a byte order mark. Throws UsageError. */
export async function openFile(path: string, encoding: string | undefined): Promise<Input> {
  const { size } = await stat(path).catch((error: unknown) => rethrowUnreadable(error, path));
  const stream = createReadStream(path);
  const input = await openStream(stream, path, encoding);
  return { ...input, fraction: () => (size > 0 ? Math.min(1, stream.bytesRead / size) : undefined) };
}

export async function openStream(
  stream: Readable,
  name: string,
  encoding: string | undefined,
): Promise<Input> {
  const rest = textOf(stream, name, {
    encoding,
    advice,
    checkStart: (start) => rejectOtherFormats(start, name),
  });
  let head = '';
  let isComplete = false;
  let hasSecondLine = false;
  while (!isComplete && head.length < (hasSecondLine ? headLength : longHeadLength)) {
    const { done, value } = await rest.next();
    isComplete = done === true;
    head += value ?? '';
    hasSecondLine ||= /[\r\n]./.test(value ?? '');
  }
  async function* chunks(): AsyncGenerator<string, void> {
    yield head;
    yield* rest;
  }
  return {
    name,
    head,
    isComplete,
    chunks: chunks(),
    fraction: () => undefined,
    close: () => stream.destroy(),
  };
}

function rejectOtherFormats(start: Buffer, name: string): void {
  const first = start.toString('latin1');
  const problem = signatures.find(([signature]) => first.startsWith(signature))?.[1];
  if (problem !== undefined) throw new UsageError(`${name} ${problem}`);
}

/** Returns the line terminator: a line feed (also for CRLF), or the carriage return of classic Mac OS. */
export function lineBreakOf(head: string): '\n' | '\r' {
  // Excel for Mac ends rows with CR, but writes LF inside quoted cells.
  return /^[^\n]*\r[^\r\n]/.test(head) && !/^[^\n]*\r\n/.test(head) ? '\r' : '\n';
}
