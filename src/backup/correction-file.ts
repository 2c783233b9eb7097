/** Collects the corrections of an export. Their lines go to a temporary file, so that only their keys take up memory. */

import { type FileHandle, open, rm } from 'node:fs/promises';
import { ExportedRecord } from '../gen/kindred/v1/export.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import { recordLine } from './record-json.ts';

interface Extent {
  readonly position: number;
  readonly length: number;
}

export class CorrectionFile {
  readonly #path: string;
  /** The latest correction of each key. It has no extent if the key is absent. */
  readonly #latest = new Map<string, Extent | undefined>();
  #file: FileHandle | undefined;
  #bytes = 0;

  constructor(path: string) {
    this.#path = path;
  }

  get isEmpty(): boolean {
    return this.#latest.size === 0;
  }

  /** Adds encoded `ExportedRecord` messages. */
  async add(corrections: readonly Uint8Array[]): Promise<void> {
    if (corrections.length === 0) return;
    const lines: Buffer[] = [];
    for (const correction of corrections) {
      const text = recordLine(correction);
      const line = Buffer.from(text);
      const isAbsent = ExportedRecord.decode(correction).versions.length === 0;
      // A slice of the text would keep the whole line in memory.
      const key = line.toString('utf8', 0, keyOf(text).length);
      this.#latest.set(key, isAbsent ? undefined : { position: this.#bytes, length: line.length });
      this.#bytes += line.length;
      lines.push(line);
    }
    this.#file ??= await open(this.#path, 'ax+');
    await this.#file.appendFile(Buffer.concat(lines));
  }

  /** Yields the record lines with their corrections applied. Each correction is applied only once. */
  async *corrected(records: AsyncIterable<{ readonly text: string }>): AsyncGenerator<string> {
    for await (const { text } of records) {
      const key = keyOf(text);
      const extent = this.#latest.get(key);
      if (!this.#latest.delete(key)) yield text;
      else if (extent !== undefined) yield await this.#read(extent);
    }
  }

  /** Yields the lines of the keys that `corrected` has not seen. */
  async *remaining(): AsyncGenerator<string> {
    for (const extent of this.#latest.values()) if (extent !== undefined) yield await this.#read(extent);
  }

  async remove(): Promise<void> {
    await this.#file?.close();
    await rm(this.#path, { force: true });
  }

  async #read({ position, length }: Extent): Promise<string> {
    const file = this.#file as FileHandle;
    const { buffer, bytesRead } = await file.read(Buffer.alloc(length), 0, length, position);
    if (bytesRead < length) throw new UsageError(`${this.#path} was truncated during the backup`);
    return buffer.toString();
  }
}

/** A line starts with its key, whose JSON is ASCII and has no nested objects. */
function keyOf(line: string): string {
  return line.slice(0, line.indexOf('}'));
}
