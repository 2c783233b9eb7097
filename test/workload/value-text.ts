/**
 * Stored values consist of a unique text and padding. The history records only the text. A value with corrupt padding is recorded
 * in full, so it matches no write.
 */

/** Separates the text from the padding. It never appears in a text. */
const mark = '~';
/** A prime, so that padding shifted by a power of two is detected. */
const period = 251;

/** Encodes a text, padded to at least `bytes`. */
export function valueBytes(text: string, bytes: number): Uint8Array {
  const head = `${text}${mark}${bytes}${mark}`;
  if (head.length >= bytes) return Buffer.from(text, 'latin1');
  const data = Buffer.allocUnsafe(bytes);
  data.write(head, 0, 'latin1');
  for (let i = head.length; i < bytes; i++) data[i] = i % period;
  return data;
}

/** Decodes the output of `valueBytes`. Any other bytes are returned in full as text. */
export function valueText(data: Uint8Array): string {
  const bytes = Buffer.from(data.buffer, data.byteOffset, data.byteLength);
  const end = bytes.indexOf(mark, 0, 'latin1');
  if (end < 0) return bytes.toString('latin1');
  const text = bytes.toString('latin1', 0, end);
  const head = `${text}${mark}${bytes.length}${mark}`;
  if (bytes.toString('latin1', 0, head.length) !== head) return bytes.toString('latin1');
  for (let i = head.length; i < bytes.length; i++) {
    if (bytes[i] !== i % period) return bytes.toString('latin1');
  }
  return text;
}
