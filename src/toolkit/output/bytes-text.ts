/** Converts keys and values between bytes and text that is safe to print on a terminal. */

import { escapeControls, hasControls } from '../../core/control-characters.ts';
import { UsageError } from './terminal.ts';

export type ByteEncoding = 'text' | 'base64' | 'hex';

/** Bytes in JSON output. `text` is present only if they are valid UTF-8. */
export interface JsonBytes {
  readonly base64: string;
  readonly text?: string;
}

const strictUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** Decodes an argument. `what` names it in the message of a UsageError. */
export function parseBytes(text: string, encoding: ByteEncoding, what: string): Uint8Array {
  switch (encoding) {
    case 'text':
      return new TextEncoder().encode(text);
    case 'hex':
      if (!/^([0-9a-fA-F]{2})*$/.test(text))
        throw new UsageError(`${what} is not hex: expected pairs of the digits 0-9 and a-f`);
      return Buffer.from(text, 'hex');
    case 'base64':
      return parseBase64(text, what);
  }
}

/** Accepts base64 and base64url, with or without padding. */
export function parseBase64(text: string, what: string): Uint8Array {
  if (!/^[A-Za-z0-9+/_-]*={0,2}$/.test(text) || text.replace(/=+$/, '').length % 4 === 1) {
    throw new UsageError(`${what} is not base64`);
  }
  return Buffer.from(text, 'base64');
}

/** The result needs no quoting in a shell or a URL. */
export function toBase64Url(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('base64url');
}

/** Returns undefined if the bytes are not valid UTF-8. */
export function decodeText(bytes: Uint8Array): string | undefined {
  try {
    return strictUtf8.decode(bytes);
  } catch {
    return undefined;
  }
}

export function toJsonBytes(bytes: Uint8Array): JsonBytes {
  const text = decodeText(bytes);
  const base64 = Buffer.from(bytes).toString('base64');
  return text === undefined ? { base64 } : { base64, text };
}

export function formatBytes(bytes: Uint8Array, encoding: 'base64' | 'hex'): string {
  return Buffer.from(bytes).toString(encoding);
}

/** Returns true if the text is safe for a terminal: it has no control characters other than newlines and tabs. */
export function isPlainText(text: string): boolean {
  return !hasControls(text);
}

export function bytesText(count: number): string {
  return `${count} ${count === 1 ? 'byte' : 'bytes'}`;
}

/** Formats an amount of data, such as `310 bytes`, `1.2 MB` or `224 GB`. */
export function roundBytesText(count: number): string {
  let amount = count;
  let unit = -1;
  while (amount >= 1000 && unit < largeUnits.length - 1) {
    amount /= 1000;
    unit++;
  }
  if (unit < 0) return bytesText(count);
  return `${amount < 10 ? amount.toFixed(1) : Math.round(amount)} ${largeUnits[unit]}`;
}

const largeUnits = ['kB', 'MB', 'GB', 'TB'];

/** Formats bytes on one line, as quoted text or hex. A result longer than `length` is truncated and followed by the size. */
export function previewBytes(bytes: Uint8Array, length: number = Number.POSITIVE_INFINITY): string {
  const text = decodeText(bytes);
  return truncated(text === undefined ? `0x${formatBytes(bytes, 'hex')}` : quote(text), bytes, length);
}

/** Like {@link previewBytes}, but prints a JSON object or array as JSON instead of as a quoted string. */
export function previewValue(bytes: Uint8Array, length: number = Number.POSITIVE_INFINITY): string {
  const text = decodeText(bytes);
  if (text === undefined || !isJsonDocument(text)) return previewBytes(bytes, length);
  // Valid JSON has line breaks and tabs only between tokens. Parsing and printing it again would round large numbers.
  return truncated(escapeControls(text.trim().replace(/[\n\r\t][ \n\r\t]*/g, ' ')), bytes, length);
}

function isJsonDocument(text: string): boolean {
  if (!/^\s*[[{]/.test(text)) return false;
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

function truncated(whole: string, bytes: Uint8Array, length: number): string {
  if (whole.length <= length) return whole;
  return `${[...whole].slice(0, length - 1).join('')}… (${bytesText(bytes.length)})`;
}

/** Puts the text in double quotes, and escapes all control characters. */
export function quote(text: string): string {
  return escapeControls(JSON.stringify(text));
}

/** A line break in a writer's text could otherwise pass for the start of another field. */
export function quoteUnlessPlain(text: string): string {
  const quoted = quote(text);
  return quoted === `"${text}"` ? text : quoted;
}
