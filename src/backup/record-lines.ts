/**
 * The export file format:
 *
 *     {"kindredExport":{"format":1,"cluster":"shop-eu","bucket":"carts","begun":"2026-01-31T12:00:00.000Z"}}
 *     {"key":{"bucket":"carts","key":"YWxpY2U="},"clock":{...},"versions":[...]}      one for each key: kindred.v1.ExportedRecord
 *     {"end":{"records":1,"crc32":"1c291ca3"}}
 *
 * The checksum covers all record lines, each followed by a line feed. A file therefore stays valid if its line endings change, or
 * if it is split, compressed and reassembled. Exports can be concatenated. Files are kept for years, so this format must not
 * change.
 */

import { crc32 } from 'node:zlib';

export interface ExportHeader {
  readonly format: 1;
  readonly cluster: string;
  readonly bucket: string;
  /** The start time in ISO 8601. Later writes may be missing from the export. */
  readonly begun: string;
}

export interface RecordSum {
  readonly records: number;
  readonly crc32: number;
}

export const noRecords: RecordSum = { records: 0, crc32: 0 };

export function withRecord({ records, crc32: before }: RecordSum, line: string): RecordSum {
  return { records: records + 1, crc32: crc32(`${line}\n`, before) };
}

export function headerLine(header: ExportHeader): string {
  return JSON.stringify({ kindredExport: header });
}

export function endLine({ records, crc32: sum }: RecordSum): string {
  return JSON.stringify({ end: { records, crc32: crcText(sum) } });
}

export function crcText(sum: number): string {
  return sum.toString(16).padStart(8, '0');
}

/** A file's records don't match the records that were exported. */
export class IncompleteExport extends Error {
  override readonly name = 'IncompleteExport';
}

/** Matches the header or trailer line of an export. */
const framePattern = /^\s*\{\s*"(kindredExport|end)"\s*:/;

/** Validates a file line by line, checking that every export in it is complete. */
export class ExportCheck {
  #sum = noRecords;
  /** The line number at which the current export starts, or 0 between exports. */
  #openSince = 0;
  #lines = 0;
  #exports = 0;

  /** Returns true if the line is a record. Throws IncompleteExport. */
  next(line: string): boolean {
    this.#lines++;
    const [, kind] = framePattern.exec(line) ?? [];
    if (kind === undefined) {
      if (this.#openSince === 0) this.#openSince = this.#lines;
      this.#sum = withRecord(this.#sum, line);
      return true;
    }
    if (kind === 'kindredExport') {
      this.#requireEnd();
      this.#openSince = this.#lines;
      checkHeader(line);
      return false;
    }
    this.#checkEnd(line);
    this.#openSince = 0;
    this.#sum = noRecords;
    this.#exports++;
    return false;
  }

  /** Throws IncompleteExport if the trailer is missing. */
  finish(): void {
    this.#requireEnd();
    if (this.#exports === 0) throw new IncompleteExport('it is empty');
  }

  #requireEnd(): void {
    if (this.#openSince === 0) return;
    throw new IncompleteExport(
      `the export that starts at line ${this.#openSince} has no end marker, so records may be missing`,
    );
  }

  #checkEnd(line: string): void {
    const { records, crc32: sum } = this.#sum;
    const reported = partOf(line, 'end') as
      | { readonly records?: number; readonly crc32?: string }
      | undefined;
    if (reported?.records !== records)
      throw new IncompleteExport(
        `line ${this.#lines} declares ${reported?.records} records, but the export has ${records}`,
      );
    if (reported.crc32 !== crcText(sum))
      throw new IncompleteExport(
        `checksum mismatch: the records before line ${this.#lines} were modified. The checksum covers the exact text, including spaces and the order of members`,
      );
  }
}

export interface RecordLine {
  readonly text: string;
  /** The location for error messages, such as `carts.jsonl, line 7`. */
  readonly place: string;
}

/** Yields the records. Throws IncompleteExport after the last record of an incomplete export. */
export async function* recordsOf(
  sources: readonly { readonly name: string; readonly lines: AsyncIterable<string> }[],
  { incomplete = false, skip = 0 }: { readonly incomplete?: boolean; readonly skip?: number } = {},
): AsyncGenerator<RecordLine, void, undefined> {
  let records = 0;
  for (const { name, lines } of sources) {
    const check = new ExportCheck();
    let number = 0;
    for await (const text of lines) {
      number++;
      const isRecord = incomplete ? !framePattern.test(text) : check.next(text);
      if (isRecord && ++records > skip) yield { text, place: `${name}line ${number}` };
    }
    if (!incomplete) check.finish();
  }
}

function checkHeader(line: string): void {
  const header = partOf(line, 'kindredExport') as Partial<ExportHeader> | undefined;
  if (typeof header?.format !== 'number') throw new IncompleteExport('its header line is corrupt');
  if (header.format !== 1)
    throw new IncompleteExport(`it uses format ${header.format}, which requires a newer release of kindred`);
}

function partOf(line: string, name: string): unknown {
  try {
    return (JSON.parse(line) as Record<string, unknown>)[name];
  } catch {
    return undefined;
  }
}
