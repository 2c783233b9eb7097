/** Integers below 2^53 are stored as eight big-endian bytes, so that byte order matches numeric order. */

export function number64(value: number): Uint8Array {
  const bytes = new Uint8Array(8);
  writeNumber64(new DataView(bytes.buffer), 0, value);
  return bytes;
}

export function writeNumber64(view: DataView, at: number, value: number): void {
  view.setUint32(at, Math.floor(value / 0x1_0000_0000));
  view.setUint32(at + 4, value % 0x1_0000_0000);
}

/** Returns `undefined` if the input is not eight bytes long or the number is too large. */
export function readNumber64(bytes: Uint8Array): number | undefined {
  if (bytes.length !== 8) return undefined;
  const view = new DataView(bytes.buffer, bytes.byteOffset, 8);
  const value = view.getUint32(0) * 0x1_0000_0000 + view.getUint32(4);
  return Number.isSafeInteger(value) ? value : undefined;
}
