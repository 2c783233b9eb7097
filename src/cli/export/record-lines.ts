/**
 * The lines of exported records:
 *
 *     {"kindredExport":{"format":1,"cluster":"shop-eu","bucket":"carts","begun":"2026-01-31T12:00:00.000Z"}}
 *     {"key":{"bucket":"carts","key":"YWxpY2U="},"clock":{...},"versions":[...]}      one for each key: kindred.v1.ExportedRecord
 *     {"end":{"records":1,"crc32":"1c291ca3"}}
 *
 * The checksum is over all records, each with a line feed behind it. So files may have other line ends, and be cut, compressed and put together
 * again. Several exports may follow each other. Files are kept for years, so none of this may change.
 */

import { crc32 } from 'node:zlib';

export interface ExportHeader {
  readonly format: 1;
  readonly cluster: string;
  readonly bucket: string;
  /** ISO 8601. What was written later may be missing. */
  readonly begun: string;
}

/** How many records there are, and their checksum. */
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

/** The records of a file are not those that were exported. */
export class IncompleteExport extends Error {
  override readonly name = 'IncompleteExport';
}

/** Matches the first and the last line of an export. */
const framePattern = /^\s*\{\s*"(kindredExport|end)"\s*:/;

/** Follows the lines of a file, and says whether they are whole exports. */
export class ExportCheck {
  #sum = noRecords;
  /** The line where an export began that has not ended. 0: there is none. */
  #openSince = 0;
  #lines = 0;
  #exports = 0;

  /** Whether the line is a record. Throws IncompleteExport. */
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

  /** Throws IncompleteExport if the last line is missing. */
  finish(): void {
    this.#requireEnd();
    if (this.#exports === 0) throw new IncompleteExport('it is empty');
  }

  #requireEnd(): void {
    if (this.#openSince === 0) return;
    throw new IncompleteExport(
      `the export that begins in line ${this.#openSince} has no last line, so records may be missing`,
    );
  }

  #checkEnd(line: string): void {
    const { records, crc32: sum } = this.#sum;
    const told = partOf(line, 'end') as { readonly records?: number; readonly crc32?: string } | undefined;
    if (told?.records !== records)
      throw new IncompleteExport(
        `line ${this.#lines} says ${told?.records} records, and there are ${records}`,
      );
    if (told.crc32 !== crcText(sum))
      throw new IncompleteExport(
        `the records before line ${this.#lines} were changed: their checksum differs. The checksum covers the exact text, including spaces and the order of members`,
      );
  }
}

/** A line with a record. */
export interface RecordLine {
  readonly text: string;
  /** For messages: `carts.jsonl, line 7`. */
  readonly place: string;
}

/** Throws IncompleteExport behind the last record of an export that is not whole. */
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
    throw new IncompleteExport(`it has format ${header.format}, which a newer release of kindred reads`);
}

function partOf(line: string, name: string): unknown {
  try {
    return (JSON.parse(line) as Record<string, unknown>)[name];
  } catch {
    return undefined;
  }
}
