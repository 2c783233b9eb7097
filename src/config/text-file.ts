/** Reads small text files, such as certificates, keys and tokens, in UTF-8, or in UTF-16 with a byte order mark. */

import { closeSync, openSync, readSync } from 'node:fs';
import { InvalidText, strictDecoder } from './text-encoding.ts';

/** A bundle of all public certificate authorities is about 250 KiB. */
const bytesMax = 4 * 1024 * 1024;

/** DER and PKCS #12 files begin with the tag of an ASN.1 sequence. */
const sequenceTag = 0x30;
const conversionAdvice =
  'convert a DER file with "openssl x509 -inform der" or "openssl pkey -inform der", or a PKCS #12 file with "openssl pkcs12 -nodes"';

/** Reads a file or pipe. Stops reading as soon as the size limit is exceeded. Any error includes the file name. */
export function readTextFile(path: string): string {
  const bytes = Buffer.allocUnsafe(bytesMax + 1);
  const file = openSync(path, 'r');
  let length = 0;
  try {
    let read: number;
    do {
      read = readSync(file, bytes, length, bytes.length - length, null);
      length += read;
    } while (read > 0 && length < bytes.length);
  } catch (cause) {
    throw new Error(`cannot read ${path}: ${(cause as Error).message}`, { cause });
  } finally {
    closeSync(file);
  }
  return decodeTextFile(path, bytes.subarray(0, length));
}

/** Decodes the content of a file, drops its byte-order mark, and converts its line endings to LF. */
export function decodeTextFile(path: string, bytes: Uint8Array): string {
  if (bytes.length > bytesMax) {
    throw new Error(`${path} is larger than 4 MiB; check that this is the right file`);
  }
  try {
    return strictDecoder(bytes)(bytes, true).replace(/\r+\n?/g, '\n');
  } catch (cause) {
    if (!(cause instanceof InvalidText)) throw cause;
    const advice = bytes[0] === sequenceTag ? conversionAdvice : 'save the file as UTF-8';
    throw new Error(`${path}:${cause.line}: ${cause.message}; ${advice}`, { cause });
  }
}
