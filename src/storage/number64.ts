/** Integers below 2^53 are stored as eight big-endian bytes, so that byte order matches numeric order. */

/** Reading the `buffer` of a small array moves the array off the heap, which is slow, so all conversions share one view. */
const scratch = new Uint8Array(8);
const scratchView = new DataView(scratch.buffer);

export function number64(value: number): Uint8Array {
  writeNumber64(scratchView, 0, value);
  return new Uint8Array(scratch);
}

export function writeNumber64(view: DataView, at: number, value: number): void {
  view.setUint32(at, Math.floor(value / 0x1_0000_0000));
  view.setUint32(at + 4, value % 0x1_0000_0000);
}

/** Returns `undefined` if the input is not eight bytes long or the number is too large. */
export function readNumber64(bytes: Uint8Array): number | undefined {
  if (bytes.length !== 8) return undefined;
  scratch.set(bytes);
  const value = scratchView.getUint32(0) * 0x1_0000_0000 + scratchView.getUint32(4);
  return Number.isSafeInteger(value) ? value : undefined;
}
