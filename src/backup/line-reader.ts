/** Reads text and lines from files and pipes, which may be compressed. */

import { createReadStream } from 'node:fs';
import { Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { InvalidText, strictDecoder } from '../config/text-encoding.ts';
import { UsageError } from '../toolkit/output/terminal.ts';

export interface TextOptions {
  /** It applies unless the input starts with a byte order mark. The default is UTF-8. */
  readonly encoding?: string | undefined;
  /** What to do about invalid bytes. */
  readonly advice: string;
  /** Gets the first bytes after decompression, and throws if it rejects them. */
  readonly checkStart?: (start: Buffer) => void;
}

/** The maximum line length. It is enough for the largest possible record (256 MiB), even after base64 encoding. */
const lineLengthMax = 384 * 1024 * 1024;
/** The number of bytes that identify a file's format. */
const signatureBytes = 8;
const gzipMark = [0x1f, 0x8b];
/** Each chunk is a round trip to the thread pool. With zlib's default of 16 KiB, those cost more than the decompression. */
const gunzipChunkBytes = 256 * 1024;

/** Throws UsageError if the file cannot be read. */
export function fileLines(path: string): AsyncGenerator<string, void, undefined> {
  return linesOf(createReadStream(path), path);
}

/** Yields nonempty lines without their endings. Throws UsageError. */
export async function* linesOf(input: Readable, name: string): AsyncGenerator<string, void, undefined> {
  let rest = '';
  for await (const text of textOf(input, name, {
    advice: 'The file is corrupt, or was saved in another encoding',
  })) {
    // CR also ends a line. CRLF therefore produces an empty line, which is dropped like any other empty line.
    const lines = text.replaceAll('\r', '\n').split('\n');
    lines[0] = rest + lines[0];
    rest = lines.pop() as string;
    for (const line of lines) if (line !== '') yield line;
    if (rest.length > lineLengthMax)
      throw new UsageError('the input is not an export: a line is longer than any valid record');
  }
  if (rest !== '') yield rest;
}

/** Yields the text of the input in chunks, and decompresses gzip. Throws UsageError. */
export async function* textOf(
  input: Readable,
  name: string,
  { encoding, advice, checkStart }: TextOptions,
): AsyncGenerator<string, void, undefined> {
  try {
    const { start, chunks } = await decompressed(input);
    checkStart?.(start);
    const decode = strictDecoder(start, encoding);
    for await (const chunk of chunks) yield decode(chunk, false);
    yield decode(Buffer.alloc(0), true);
  } catch (error) {
    input.destroy();
    if (!(error instanceof InvalidText)) rethrowUnreadable(error, name);
    throw new UsageError(`${name}, line ${error.line}: ${error.message}. ${advice}`, { cause: error });
  }
}

/** Wraps a system error in a UsageError that names the input. Rethrows any other error unchanged. */
export function rethrowUnreadable(error: unknown, name: string): never {
  const { code, message } = error as NodeJS.ErrnoException;
  if (code === undefined) throw error;
  throw new UsageError(`${name} cannot be read: ${message}`, { cause: error });
}

interface PeekedBytes {
  /** At least `signatureBytes`, unless the input is shorter. */
  readonly start: Buffer;
  /** All bytes, including `start`. */
  readonly chunks: AsyncIterable<Buffer>;
}

async function decompressed(input: Readable): Promise<PeekedBytes> {
  const stored = await peek(input);
  if (!gzipMark.every((byte, at) => stored.start[at] === byte)) return stored;
  const gunzip = createGunzip({ chunkSize: gunzipChunkBytes });
  const source = Readable.from(stored.chunks);
  source.once('error', (error) => gunzip.destroy(error));
  return await peek(source.pipe(gunzip));
}

async function peek(input: Readable): Promise<PeekedBytes> {
  const rest = input[Symbol.asyncIterator]();
  let start = Buffer.alloc(0);
  while (start.length < signatureBytes) {
    const { done, value } = await rest.next();
    if (done === true) break;
    start = Buffer.concat([start, bytesOf(value)]);
  }
  async function* chunks(): AsyncGenerator<Buffer, void, undefined> {
    yield start;
    for await (const chunk of rest) yield bytesOf(chunk);
  }
  return { start, chunks: chunks() };
}

function bytesOf(chunk: Buffer | string): Buffer {
  return typeof chunk === 'string' ? Buffer.from(chunk) : chunk;
}
