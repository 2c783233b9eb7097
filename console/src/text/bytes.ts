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

/** Characters that are blank or have no glyph, the `›` that follows a group's name, and a backslash that would start an escape. */
const ambiguous = /(?! )[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2800›]|\\(?=x[0-9a-f]{2})/giu;

/** Shows a key as text, with `\xNN` for binary bytes and for characters that a reader would miss. `keyOfText` reverses it. */
export function keyText(bytes: Uint8Array): string {
  const text = utf8Of(bytes);
  const escapeText = (characters: string): string => escaped(bytesOf(characters));
  const isPlain = (byte: number): boolean => byte >= 0x20 && byte < 0x7f && byte !== 0x5c;
  // Text that isn't normalized, such as an e with a combining accent, looks exactly like a different key that is.
  const shown =
    text !== undefined && text === text.normalize()
      ? text.replace(ambiguous, escapeText)
      : Array.from(bytes, (byte) => (isPlain(byte) ? String.fromCharCode(byte) : `\\x${hex(byte)}`)).join('');
  return shown.replace(/ {2,}|^ | $/g, escapeText);
}

/** Shows the path of a field in a CRDT. */
export function pathText(path: readonly string[]): string {
  return path.map((name) => keyText(bytesOf(name))).join('.');
}

export function keyOfText(text: string): Uint8Array {
  const parts = text.split(/\\x([0-9a-f]{2})/i);
  return Uint8Array.from(
    parts.flatMap((part, index) => (index % 2 === 1 ? [Number.parseInt(part, 16)] : [...bytesOf(part)])),
  );
}
