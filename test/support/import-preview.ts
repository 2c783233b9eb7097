import { Readable } from 'node:stream';
import type { Format, ReadOptions } from '../../src/importer/input-format.ts';
import { openStream } from '../../src/importer/input-text.ts';
import { RowImport } from '../../src/importer/row-import.ts';
import { type Entry, keyNamesOf, type MappingOptions } from '../../src/importer/row-mapping.ts';
import { decodeText } from '../../src/toolkit/output/bytes-text.ts';

export type Options = MappingOptions &
  Partial<ReadOptions> & {
    readonly format?: Format;
    readonly leases?: 'skip' | 'drop';
    readonly encoding?: string;
    readonly chunkBytes?: number;
  };

/** Returns the entries as `key=value`, along with the reported bad rows and notes. */
export async function read(
  content: string | Buffer,
  options: Options = {},
): Promise<{ entries: string[]; bad: string[]; notes: string[]; duplicates: number; written: Entry[] }> {
  const bytes = Buffer.from(content);
  const { chunkBytes = 3 } = options;
  const chunks = Array.from({ length: Math.ceil(bytes.length / chunkBytes) }, (_, at) =>
    bytes.subarray(at * chunkBytes, (at + 1) * chunkBytes),
  );
  const seen = {
    entries: [] as string[],
    bad: [] as string[],
    notes: [] as string[],
    written: [] as Entry[],
  };
  const text = (data: Buffer): string => decodeText(data) ?? `0x${data.toString('hex')}`;
  const defaults = { delimiter: undefined, headerLine: undefined, rowsFrom: undefined, hasQuotes: true };
  const run = new RowImport(undefined, {
    format: options.format,
    read: { ...defaults, keyNames: keyNamesOf(options), ...options },
    mapping: options,
    leases: options.leases,
    valueBytesMax: 200,
    skip: 0,
    nowMs: Date.UTC(2027, 0),
    defaultTtlMs: undefined,
    signal: new AbortController().signal,
    note: (note) => seen.notes.push(note),
    onBadRow: (problem) => seen.bad.push(problem),
    onPreview: (entry) => {
      const { group, key, data } = entry;
      seen.written.push(entry);
      seen.entries.push(`${group ? `${group}/` : ''}${text(key)}=${text(data)}`);
    },
    onProgress: () => {},
  });
  await run.read(await openStream(Readable.from(chunks), 'f', options.encoding));
  run.finish();
  return { ...seen, duplicates: run.totals.duplicates };
}

export const pretty = (text: string): string => text.replaceAll('{"', '{\r\n  "').replaceAll('":', '": ');
