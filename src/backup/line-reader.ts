/** Reads lines from files and pipes. Supports compressed input, and both UTF-8 and UTF-16 (which PowerShell writes). */

import { createReadStream } from 'node:fs';
import { Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { encodingOf } from '../config/text-encoding.ts';
import { UsageError } from '../toolkit/output/terminal.ts';

/** The maximum line length. It is enough for the largest possible record (256 MiB), even after base64 encoding. */
const lineBytesMax = 384 * 1024 * 1024;
const lineFeed = 10;
const carriageReturn = 13;
/** The number of bytes needed to detect the encoding. */
const encodingBytes = 3;
const gzipMark = [0x1f, 0x8b];
/** Each chunk is a round trip to the thread pool. With zlib's default of 16 KiB, those cost more than the decompression. */
const gunzipChunkBytes = 256 * 1024;

/** Throws UsageError if the file cannot be read. */
export function fileLines(path: string): AsyncGenerator<string, void, undefined> {
  return linesOf(createReadStream(path), path);
}

/** Yields nonempty lines without line endings or a byte order mark. Decompresses gzip. Throws UsageError on a read error. */
export async function* linesOf(input: Readable, name: string): AsyncGenerator<string, void, undefined> {
  try {
    yield* readLines(input);
  } catch (error) {
    rethrowUnreadable(error, name);
  }
}

/** Wraps a system error in a UsageError that names the input. Rethrows any other error unchanged. */
export function rethrowUnreadable(error: unknown, name: string): never {
  const { code, message } = error as NodeJS.ErrnoException;
  if (code === undefined) throw error;
  throw new UsageError(`${name} cannot be read: ${message}`, { cause: error });
}

/** Transcodes to UTF-8, because lines are split at the byte level. */
async function* inUtf8(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer, void, undefined> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  let start: Buffer | undefined = Buffer.alloc(0);
  for await (const chunk of chunks) {
    let bytes = chunk;
    if (start !== undefined) {
      start = Buffer.concat([start, chunk]);
      if (start.length < encodingBytes) continue;
      const encoding = encodingOf(start);
      if (encoding !== 'utf-8') decoder = new TextDecoder(encoding);
      bytes = start;
      start = undefined;
    }
    yield decoder === undefined ? bytes : Buffer.from(decoder.decode(bytes, { stream: true }));
  }
  if (start !== undefined) yield start;
}

async function* readLines(input: Readable): AsyncGenerator<string, void, undefined> {
  let rest: Buffer[] = [];
  let restBytes = 0;
  let isFirst = true;
  const text = (line: Buffer): string => {
    const decoded = line.toString('utf8');
    if (!isFirst) return decoded;
    isFirst = false;
    return decoded.replace(/^\uFEFF/, '');
  };
  for await (const chunk of inUtf8(await decompressed(input))) {
    // CR also ends a line. CRLF therefore produces an empty line, which is dropped like any other empty line.
    for (let at = chunk.indexOf(carriageReturn); at >= 0; at = chunk.indexOf(carriageReturn, at))
      chunk[at] = lineFeed;
    let from = 0;
    for (;;) {
      const end = chunk.indexOf(lineFeed, from);
      if (end < 0) break;
      const last = chunk.subarray(from, end);
      const line = text(rest.length === 0 ? last : Buffer.concat([...rest, last]));
      if (line !== '') yield line;
      rest = [];
      restBytes = 0;
      from = end + 1;
    }
    if (from < chunk.length) rest.push(chunk.subarray(from));
    restBytes += chunk.length - from;
    if (restBytes > lineBytesMax)
      throw new UsageError('the input is not an export: a line is longer than any valid record');
  }
  const last = text(Buffer.concat(rest));
  if (last !== '') yield last;
}

/** Returns the input's bytes, decompressed if it is a gzip file. */
export async function decompressed(input: Readable): Promise<AsyncIterable<Buffer>> {
  const chunks = input[Symbol.asyncIterator]() as AsyncIterator<Buffer | string>;
  let start = Buffer.alloc(0);
  while (start.length < gzipMark.length) {
    const { done, value } = await chunks.next();
    if (done === true) break;
    start = Buffer.concat([start, bytesOf(value)]);
  }
  async function* all(): AsyncGenerator<Buffer, void, undefined> {
    if (start.length > 0) yield start;
    for (;;) {
      const { done, value } = await chunks.next();
      if (done === true) return;
      yield bytesOf(value);
    }
  }
  const isCompressed = gzipMark.every((byte, at) => start[at] === byte);
  if (!isCompressed) return all();
  const gunzip = createGunzip({ chunkSize: gunzipChunkBytes });
  const source = Readable.from(all());
  source.once('error', (error) => gunzip.destroy(error));
  return source.pipe(gunzip);
}

function bytesOf(chunk: Buffer | string): Buffer {
  return typeof chunk === 'string' ? Buffer.from(chunk) : chunk;
}
