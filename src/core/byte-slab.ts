/**
 * Allocates small byte arrays from shared slabs. An array with its own buffer needs off-heap memory, which is expensive to
 * allocate, track and free, and each operation creates about a dozen arrays.
 */

/** The size of a slab. A larger size means fewer allocations, but each long-lived slice then retains more memory. */
const slabBytes = 64 * 1024;
/** Larger arrays get a buffer of their own, because a few of them would fill a slab. */
const sliceBytesMax = 4 * 1024;
/** Slices are aligned for eight-byte numbers. */
const alignment = 8;

let slab = new ArrayBuffer(slabBytes);
let at = 0;

/**
 * Returns `size` zeroed bytes. Their `buffer` is shared with other arrays, so respect `byteOffset`. Copy any long-lived array,
 * because it retains the whole slab.
 */
export function allocateBytes(size: number): Uint8Array {
  if (size > sliceBytesMax) return new Uint8Array(size);
  if (at + size > slabBytes) {
    slab = new ArrayBuffer(slabBytes);
    at = 0;
  }
  const bytes = new Uint8Array(slab, at, size);
  at += Math.ceil(size / alignment) * alignment;
  return bytes;
}

/** Returns a short-lived copy of the bytes. See `allocateBytes`. */
export function copyBytes(bytes: Uint8Array): Uint8Array {
  if (bytes.length > sliceBytesMax) return new Uint8Array(bytes);
  const copy = allocateBytes(bytes.length);
  copy.set(bytes);
  return copy;
}
