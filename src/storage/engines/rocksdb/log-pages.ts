/**
 * The file format of the front log, which docs/internals/storage-format.md specifies. Page `n` is stored in slot `n` modulo the
 * number of slots. Every page has its own header and checksum, so no stored value can pass for a header, and a page that is merely
 * old can be told from a corrupt one. Two entries never share a page, so a torn write can't harm an acknowledged entry.
 */

import { crc32 } from '../../../env/crc32.ts';
import { flippedBitOf } from '../../flipped-bit.ts';

export interface FoundEntries {
  /** `torn` means that a crash may have interrupted the next entry, and `corrupt` that an acknowledged entry may be missing. */
  readonly kind: 'whole' | 'torn' | 'corrupt';
  readonly entries: readonly Uint8Array[];
  /** The number of the page after the entries. */
  readonly end: number;
}

export interface LoggedEntry extends LogPosition {
  readonly packed: Uint8Array;
}

export interface LogPosition {
  readonly page: number;
  /** Increases whenever the log is attached. Empty pages have 0. */
  readonly attachment: number;
}

interface Page {
  readonly number: number;
  readonly attachment: number;
  /** The number of the entry's first page. */
  readonly start: number;
  readonly isLast: boolean;
  readonly payload: Uint8Array;
}

export const pageBytes = 4_096;
export const pageNumberBytes = 6;
/** The offsets of the fields that follow the checksum. */
const at = { number: 4, attachment: 10, index: 16, count: 17, length: 18, payload: 20 } as const;
/** A disk writes this many bytes atomically. */
const sectorBytes = 512;
const payloadBytesMax = pageBytes - at.payload;

export function pagesFor(entryBytes: number): number {
  return Math.max(1, Math.ceil(entryBytes / payloadBytesMax));
}

/** Encodes an entry at the beginning of `target`, as pages whose numbers begin at `start`. */
export function encodeEntry(target: Buffer, start: LogPosition, entry: Uint8Array): void {
  const count = pagesFor(entry.length);
  for (let index = 0; index < count; index++) {
    const offset = index * pageBytes;
    const payload = entry.subarray(index * payloadBytesMax, (index + 1) * payloadBytesMax);
    const end = offset + at.payload + payload.length;
    target.writeUIntBE(start.page + index, offset + at.number, pageNumberBytes);
    target.writeUIntBE(start.attachment, offset + at.attachment, pageNumberBytes);
    target.writeUInt8(index, offset + at.index);
    target.writeUInt8(count, offset + at.count);
    target.writeUInt16BE(payload.length, offset + at.length);
    target.set(payload, offset + at.payload);
    target.fill(0, end, offset + pageBytes);
    target.writeUInt32BE(crc32(target.subarray(offset + at.number, end)), offset);
  }
}

/** Returns a file whose pages are empty, and have the numbers just before `next`. */
export function blankFile(next: number, slots: number): Buffer {
  const file = Buffer.alloc(slots * pageBytes);
  for (let page = next - slots; page < next; page++)
    encodeEntry(file.subarray((page % slots) * pageBytes), { page, attachment: 0 }, new Uint8Array(0));
  return file;
}

/** Returns the entries from a position on. Only one entry is written at a time, so a crash can tear only the last one. */
export function findEntries(
  file: Buffer,
  { page: first, attachment }: LogPosition,
  { slots, entryPagesMax }: { readonly slots: number; readonly entryPagesMax: number },
): FoundEntries {
  const entries: Uint8Array[] = [];
  let parts: Uint8Array[] = [];
  let start = first;
  const found = (kind: FoundEntries['kind']): FoundEntries => ({ kind, entries, end: start });
  let isTorn = false;
  let isCorrupt = false;
  let hasEnded = false;
  for (let number = first; number < first + slots; number++) {
    const bytes = file.subarray((number % slots) * pageBytes).subarray(0, pageBytes);
    const page = decodePage(file.subarray((number % slots) * pageBytes));
    if (page === undefined || page.number < number) {
      // No acknowledged entry follows a page of the previous pass, so unreadable pages after it don't matter.
      if (hasEnded) continue;
      const state = stateOf(bytes, page, number - slots);
      if (state === 'torn' && isOfLaterEntry(bytes, number, start)) return found('corrupt');
      hasEnded = state === 'old';
      isTorn ||= !hasEnded;
      isCorrupt ||= state === 'corrupt';
      // A crash can't explain an unreadable end that is longer than an entry.
      if (!hasEnded && number - start >= entryPagesMax) return found('corrupt');
      continue;
    }
    if (page.number > number || page.start !== start) return found('corrupt');
    // The file is newer than the position, and lacks the batches that bypassed the log in between.
    if (page.attachment !== attachment) return found('corrupt');
    parts.push(page.payload);
    if (!page.isLast || parts.length <= number - start) continue;
    entries.push(new Uint8Array(Buffer.concat(parts)));
    parts = [];
    start = number + 1;
  }
  if (isCorrupt || file.length !== slots * pageBytes) return found('corrupt');
  return found(isTorn || parts.length > 0 ? 'torn' : 'whole');
}

/** Returns every intact entry of the file in order, whether or not it needs a replay. */
export function loggedEntries(file: Buffer): readonly LoggedEntry[] {
  const pages = [...Map.groupBy(intactPages(file), ({ start }) => start)].sort(([a], [b]) => a - b);
  return pages.flatMap(([start, parts]) => {
    const last = parts.find(({ isLast }) => isLast);
    if (last === undefined || last.attachment === 0 || parts.length <= last.number - start) return [];
    const payloads = parts.sort((a, b) => a.number - b.number).map(({ payload }) => payload);
    return { page: start, attachment: last.attachment, packed: new Uint8Array(Buffer.concat(payloads)) };
  });
}

export function newestAttachment(file: Buffer): number {
  return Math.max(0, ...intactPages(file).map(({ attachment }) => attachment));
}

function intactPages(file: Buffer): Page[] {
  const slots = Array.from({ length: Math.floor(file.length / pageBytes) }, (_, slot) => slot);
  return slots.flatMap((slot) => decodePage(file.subarray(slot * pageBytes)) ?? []);
}

/** Classifies a slot that lacks the expected page. `old` is the number of the previous pass's page, which a write replaces sector by sector. */
function stateOf(bytes: Buffer, page: Page | undefined, old: number): 'old' | 'torn' | 'corrupt' {
  if (page !== undefined) return page.number === old ? 'old' : 'corrupt';
  if (bytes.length < pageBytes || bytes.every((byte) => byte === 0)) return 'corrupt';
  const original = beforeFlippedBit(bytes);
  if (original !== undefined) return original.number === old ? 'old' : 'corrupt';
  return bytes.readUIntBE(at.number, pageNumberBytes) === old ? 'old' : 'torn';
}

/** Reads the header of an unreadable page. A later entry proves that the one at `start` was complete. */
function isOfLaterEntry(bytes: Buffer, number: number, start: number): boolean {
  const index = bytes.readUInt8(at.index);
  const isSound =
    bytes.readUIntBE(at.number, pageNumberBytes) === number && index < bytes.readUInt8(at.count);
  return isSound && number - index > start;
}

/** Returns the page that differs in one bit of the first sector. In a later sector, a torn write could make the same difference. */
function beforeFlippedBit(bytes: Buffer): Page | undefined {
  const end = Math.min(pageBytes, at.payload + bytes.readUInt16BE(at.length));
  const difference = crc32(bytes.subarray(at.number, end)) ^ bytes.readUInt32BE(0);
  const covered = flippedBitOf(difference, end - at.number);
  const bitsAt = (offset: number, length: number): number[] =>
    Array.from({ length: 8 * length }, (_, bit) => 8 * offset + bit);
  const bits = [...bitsAt(0, at.number), ...bitsAt(at.length, 2)];
  if (covered !== undefined && covered < 8 * (sectorBytes - at.number)) bits.push(8 * at.number + covered);
  const copy = Buffer.from(bytes);
  for (const bit of bits) {
    copy[bit >> 3] = (bytes[bit >> 3] as number) ^ (1 << (bit & 7));
    const page = decodePage(copy);
    if (page !== undefined) return page;
    copy[bit >> 3] = bytes[bit >> 3] as number;
  }
  return undefined;
}

function decodePage(bytes: Buffer): Page | undefined {
  if (bytes.length < pageBytes) return undefined;
  const end = at.payload + bytes.readUInt16BE(at.length);
  if (end > pageBytes || crc32(bytes.subarray(at.number, end)) !== bytes.readUInt32BE(0)) return undefined;
  const number = bytes.readUIntBE(at.number, pageNumberBytes);
  const attachment = bytes.readUIntBE(at.attachment, pageNumberBytes);
  const index = bytes.readUInt8(at.index);
  const isLast = index === bytes.readUInt8(at.count) - 1;
  return { number, attachment, start: number - index, isLast, payload: bytes.subarray(at.payload, end) };
}
