/** Reads a file or standard input as a stream of text: decompresses it, detects its encoding, and decodes it strictly. */

import { createReadStream } from 'node:fs';
import { stat } from 'node:fs/promises';
import type { Readable } from 'node:stream';
import { decompressed, rethrowUnreadable } from '../backup/line-reader.ts';
import { encodingOf } from '../config/text-encoding.ts';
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
const signatureBytes = 8;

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
  const rest = decode(stream, name, encoding);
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

async function* decode(
  stream: Readable,
  name: string,
  chosen: string | undefined,
): AsyncGenerator<string, void> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let start = Buffer.alloc(0);
  let line = 1;
  const text = (bytes: Buffer, isLast: boolean): string => {
    decoder ??= decoderFor(bytes, name, chosen);
    try {
      const decoded = decoder.decode(bytes, { stream: !isLast });
      line += countLineBreaks(decoded);
      return decoded;
    } catch (cause) {
      // Find the line with the invalid bytes. Skip the first 3 characters, because the chunk may start in the middle of a valid
      // character.
      const lenient = new TextDecoder(decoder.encoding).decode(bytes);
      line += countLineBreaks(lenient.slice(0, Math.max(0, lenient.indexOf('\ufffd', 3))));
      throw new UsageError(
        `${name}, line ${line}: the text is not valid ${decoder.encoding.toUpperCase()}. Name the file's encoding, such as --encoding windows-1252 for a CSV file from Excel in Western Europe or the Americas, or save it as UTF-8`,
        { cause },
      );
    }
  };
  try {
    for await (const chunk of await decompressed(stream)) {
      if (decoder === undefined) start = Buffer.concat([start, chunk]);
      if (decoder !== undefined) yield text(chunk, false);
      else if (start.length >= signatureBytes) yield text(start, false);
    }
    yield text(decoder === undefined ? start : Buffer.alloc(0), true);
  } catch (error) {
    stream.destroy();
    rethrowUnreadable(error, name);
  }
}

function decoderFor(
  start: Buffer,
  name: string,
  chosen: string | undefined,
): InstanceType<typeof TextDecoder> {
  const first = start.toString('latin1', 0, signatureBytes);
  const problem = signatures.find(([signature]) => first.startsWith(signature))?.[1];
  if (problem !== undefined) throw new UsageError(`${name} ${problem}`);
  const hasMark = /^(\xef\xbb\xbf|\xff\xfe|\xfe\xff)/.test(first);
  return new TextDecoder(hasMark ? encodingOf(start) : (chosen ?? encodingOf(start)), { fatal: true });
}

/** Counts line feeds, or carriage returns if the text has no line feed. */
export function countLineBreaks(text: string): number {
  const lineBreak = text.includes('\n') || text.endsWith('\r') ? '\n' : '\r';
  let count = 0;
  for (let at = text.indexOf(lineBreak); at >= 0; at = text.indexOf(lineBreak, at + 1)) count++;
  return count;
}

/** Returns the line terminator: a line feed (also for CRLF), or the carriage return of classic Mac OS. */
export function lineBreakOf(head: string): '\n' | '\r' {
  // Excel for Mac ends rows with CR, but writes LF inside quoted cells.
  return /^[^\n]*\r[^\r\n]/.test(head) && !/^[^\n]*\r\n/.test(head) ? '\r' : '\n';
}
