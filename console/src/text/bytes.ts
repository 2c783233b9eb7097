/** Keys and values are arbitrary bytes. These functions convert them to text and back without losing any. */

const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const encoder = new TextEncoder();

export function bytesOf(text: string): Uint8Array {
  return encoder.encode(text);
}

/** Returns undefined if the bytes are not valid UTF-8. */
export function utf8Of(bytes: Uint8Array): string | undefined {
  try {
    return strictDecoder.decode(bytes);
  } catch {
    return undefined;
  }
}

function hex(byte: number): string {
  return byte.toString(16).padStart(2, '0');
}

function escaped(bytes: Uint8Array): string {
  return Array.from(bytes, (byte) => `\\x${hex(byte)}`).join('');
}

/** Shows a key as text, with `\xNN` for binary bytes and invisible characters. `keyOfText` reverses it. */
export function keyText(bytes: Uint8Array): string {
  const text = utf8Of(bytes);
  if (text !== undefined) {
    return text.replace(/[\p{Cc}\p{Cf}]|\\(?=x[0-9a-f]{2})/giu, (character) => escaped(bytesOf(character)));
  }
  const isPlain = (byte: number): boolean => byte >= 0x20 && byte < 0x7f && byte !== 0x5c;
  return Array.from(bytes, (byte) => (isPlain(byte) ? String.fromCharCode(byte) : `\\x${hex(byte)}`)).join(
    '',
  );
}

export function keyOfText(text: string): Uint8Array {
  const parts = text.split(/\\x([0-9a-f]{2})/i);
  return Uint8Array.from(
    parts.flatMap((part, index) => (index % 2 === 1 ? [Number.parseInt(part, 16)] : [...bytesOf(part)])),
  );
}
