/** Keys and values are bytes; people type and read text. How one becomes the other, and what may reach a terminal. */

import { escapeControls, hasControls } from '../../core/control-characters.ts';
import { UsageError } from './terminal.ts';

/** How bytes are written on the command line. */
export type ByteEncoding = 'text' | 'base64' | 'hex';

/** Bytes in JSON answers: always base64, and the text where they are valid UTF-8. */
export interface JsonBytes {
  readonly base64: string;
  readonly text?: string;
}

const strictUtf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** The bytes that `text` stands for. `what` names it in the message of a UsageError. */
export function parseBytes(text: string, encoding: ByteEncoding, what: string): Uint8Array {
  switch (encoding) {
    case 'text':
      return new TextEncoder().encode(text);
    case 'hex':
      if (!/^([0-9a-fA-F]{2})*$/.test(text)) throw new UsageError(`${what} is not hex: pairs of 0-9, a-f`);
      return Buffer.from(text, 'hex');
    case 'base64':
      return parseBase64(text, what);
  }
}

/** Takes base64 and base64url, with or without padding. */
export function parseBase64(text: string, what: string): Uint8Array {
  if (!/^[A-Za-z0-9+/_-]*={0,2}$/.test(text) || text.replace(/=+$/, '').length % 4 === 1) {
    throw new UsageError(`${what} is not base64`);
  }
  return Buffer.from(text, 'base64');
}

/** How contexts and request ids are shown: no character in it needs quoting in a shell or a URL. */
export function toBase64Url(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('base64url');
}

/** The text, or `undefined` when the bytes are not UTF-8. */
export function decodeText(bytes: Uint8Array): string | undefined {
  try {
    return strictUtf8.decode(bytes);
  } catch {
    return undefined;
  }
}

/** Bytes for a JSON answer. */
export function toJsonBytes(bytes: Uint8Array): JsonBytes {
  const text = decodeText(bytes);
  const base64 = Buffer.from(bytes).toString('base64');
  return text === undefined ? { base64 } : { base64, text };
}

/** Bytes written in `encoding`. */
export function formatBytes(bytes: Uint8Array, encoding: 'base64' | 'hex'): string {
  return Buffer.from(bytes).toString(encoding);
}

/** Whether the text may go to a terminal as it is: no control character but line ends and tabs, which could move the cursor. */
export function isPlainText(text: string): boolean {
  return !hasControls(text);
}

/** `1 byte`, `20 bytes`. */
export function bytesText(count: number): string {
  return `${count} ${count === 1 ? 'byte' : 'bytes'}`;
}

/** `310 bytes`, `1.2 MB`, `224 GB`: for amounts of data. */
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

/** Bytes for people, on one line: quoted text, or hex. With `length`, a longer result is truncated and followed by the size. */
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

/** The text in double quotes, on one line, with all control characters escaped. */
export function quote(text: string): string {
  return escapeControls(JSON.stringify(text));
}
