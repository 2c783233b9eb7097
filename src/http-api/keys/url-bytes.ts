/**
 * Decodes the parts of a URL without losing bytes. Standard URL parsers replace invalid UTF-8 and resolve `.` and `..` segments, which
 * would make two keys share a name.
 *
 * A decoded part is a *byte string*, in which each character stands for one byte. The functions throw an OperationError that names `field`.
 */

import { isUtf8 } from 'node:buffer';
import { invalid } from '../../core/failure.ts';

export const encodings = ['base64', 'hex'] as const;
export type Encoding = (typeof encodings)[number];

const digit = '[A-Za-z0-9+/_-]';
/** Matches base64 and base64url, with or without padding. With `{4}` in the loop, V8 would overflow its stack on a few megabytes. */
export const base64Pattern: RegExp = new RegExp(
  `^(?:${digit.repeat(4)})*(?:${digit}{2}(?:==)?|${digit}{3}=?)?$`,
);

/** Node.js presents the unescaped bytes of a URL or a header as one character each, so they need no conversion. */
export function percentDecode(text: string, field: string): string {
  if (!text.includes('%')) return text;
  return text.replace(/%([0-9A-Fa-f]{2})?/g, (_, digits: string | undefined) => {
    if (digits === undefined) throw invalid(field, 'has invalid percent-encoding; write a literal % as %25');
    return String.fromCharCode(Number.parseInt(digits, 16));
  });
}

/** Parses `name=value&name=value`, in which `+` is a space. A repeated name is an error. */
export function parsePairs(text: string, field: string): Map<string, string> {
  const pairs = new Map<string, string>();
  for (const pair of text.replaceAll('+', ' ').split('&')) {
    if (pair === '') continue;
    const split = pair.includes('=') ? pair.indexOf('=') : pair.length;
    const name = percentDecode(pair.slice(0, split), field);
    if (pairs.has(name)) throw invalid(field, `contains ${quoted(name)} more than once; pass it only once`);
    pairs.set(name, percentDecode(pair.slice(split + 1), field));
  }
  return pairs;
}

export function bytesOf(byteString: string, encoding: Encoding | undefined, field: string): Uint8Array {
  if (encoding === 'hex' && !/^(?:[0-9A-Fa-f]{2})*$/.test(byteString))
    throw invalid(field, 'is not hex, which encoding=hex requires');
  if (encoding === 'base64' && !base64Pattern.test(byteString))
    throw invalid(
      field,
      'is not base64, which encoding=base64 requires; use base64url to avoid escaping + and /',
    );
  return Buffer.from(byteString, encoding ?? 'latin1');
}

export function decodedText(byteString: string, field: string): string {
  const bytes = Buffer.from(byteString, 'latin1');
  if (!isUtf8(bytes)) throw invalid(field, 'is not valid UTF-8');
  return bytes.toString();
}

/** Quotes a name from the request for an error message. */
export function quoted(name: string): string {
  return JSON.stringify(name.length > 64 ? `${name.slice(0, 64)}...` : name);
}

/** Returns a Buffer that shares its memory with `bytes`. */
export function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Formats a context or a resume token as the CLI does. */
export function tokenText(token: Uint8Array): string {
  return bufferOf(token).toString('base64url');
}
