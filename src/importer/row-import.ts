/** Imports rows from files: reads them, maps them to keys and values, writes them, and tallies the results. */

import { RenewedSet } from '../core/renewed-map.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import type { BulkWriter, WriteOutcome } from './bulk-writer.ts';
import {
  detectFormat,
  FORMAT_NAMES,
  type Format,
  isKindredExport,
  type ReadOptions,
  readRows,
  undecodedFormat,
} from './input-format.ts';
import type { Input } from './input-text.ts';
import { addLifetime, type LifetimeTotals, noLifetimes } from './lifetimes.ts';
import { MeaningWarnings } from './meaning-warnings.ts';
import type { BadRow, Note, Row } from './row.ts';
import { type Entry, keyText, type MappingOptions, RowMapper } from './row-mapping.ts';
import { SeenKeys } from './seen-keys.ts';

export interface RowTotals {
  /** Rows that were written, or that a dry run would send. */
  imported: number;
  /** Rows that were skipped because their key already had a value. */
  kept: number;
  /** Rows that `--leases skip` left out. */
  leased: number;
  /** Rows that repeat the key of an earlier row. */
  duplicates: number;
  failed: number;
  /** The number of consecutive rows, from the start of the input, that have been processed. Skipped and failed rows count too. */
  done: number;
}

export interface RowImportOptions {
  readonly format: Format | undefined;
  readonly read: ReadOptions;
  readonly mapping: MappingOptions;
  /** What to do with a key that has a lease or a session. Without a choice, such a key stops the import. */
  readonly leases: 'skip' | 'drop' | undefined;
  readonly valueBytesMax: number;
  readonly skip: number;
  readonly nowMs: number;
  /** The lifetime of a row that has no expiry of its own. Undefined if such a row never expires. */
  readonly defaultTtlMs: number | undefined;
  readonly signal: AbortSignal;
  readonly note: Note;
  /** Called for each bad row, with a message in the form `file, line 7: problem`. */
  readonly onBadRow: (text: string) => void;
  /** Receives the entries of a dry run. */
  readonly onPreview: (entry: Entry) => void;
  readonly onProgress: (input: Input) => void;
}

export class RowImport {
  readonly totals: RowTotals = { imported: 0, kept: 0, leased: 0, duplicates: 0, failed: 0, done: 0 };
  /** Covers the rows that `totals.imported` counts, and those that were skipped because they had expired. */
  readonly lifetimes: LifetimeTotals = noLifetimes();
  firstDuplicate: string | undefined;
  readonly seen: SeenKeys = new SeenKeys();
  readonly #writer: BulkWriter | undefined;
  readonly #options: RowImportOptions;
  /** The row numbers of the writes in progress, in ascending order. */
  readonly #open = new RenewedSet<number>();
  readonly #warnings: MeaningWarnings;
  #hasPaddedKey = false;
  #rows = 0;
  #described = '';
  /** The values of `isWholeRow` that have occurred in any input. */
  readonly #forms = new Set<boolean>();

  /** For a dry run, `writer` is undefined. */
  constructor(writer: BulkWriter | undefined, options: RowImportOptions) {
    this.#writer = writer;
    this.#options = options;
    this.#warnings = new MeaningWarnings(options.mapping, options.note);
  }

  /** Reports the warnings that depend on all inputs. */
  finish(): void {
    this.#warnings.finish();
  }

  updateDone(): void {
    const [firstOpen = this.#rows] = this.#open;
    this.totals.done = Math.max(firstOpen, Math.min(this.#options.skip, this.#rows));
  }

  /** Reads one input to its end, or until the signal is aborted. Some writes may still be in flight. Throws UsageError. */
  async read(input: Input): Promise<void> {
    const { read, note, signal, skip, onProgress } = this.#options;
    // Skip empty files, which a DynamoDB export may contain.
    if (input.isComplete && input.head.trim() === '') return;
    if (isKindredExport(input.head))
      throw new UsageError(
        `${input.name} holds the full records of "kindred export". Import it separately, without options for rows`,
      );
    const format = this.#options.format ?? detectFormat(input, read);
    let mapper: RowMapper | undefined;
    for await (const rows of await readRows(input, format, read, note)) {
      if (signal.aborted) return;
      for (const row of rows) {
        if (this.#writer?.isFull === true) {
          await this.#writer.flush();
          onProgress(input);
          if (signal.aborted) return;
        }
        if (!('problem' in row)) mapper ??= this.#startMapping(input, format, row);
        if (this.#rows++ < skip) continue;
        if ('problem' in row) this.#reject(input, row);
        else this.#importRow(input, row, mapper as RowMapper);
      }
      await this.#writer?.flush();
      onProgress(input);
    }
  }

  #startMapping({ name }: Input, format: Format, first: Row): RowMapper {
    const { mapping, note } = this.#options;
    // This check comes first, because it may explain why the row has no key.
    const isDetected = this.#options.format === undefined && (format === 'json' || format === 'jsonl');
    const other = isDetected ? undecodedFormat(first) : undefined;
    if (other !== undefined)
      throw new UsageError(`${name} looks like ${other}. To store it as it is, use --format ${format}`);
    const mapper = new RowMapper(first, mapping, name, this.#options);
    const hasFixedFields = format === 'etcd' || format === 'consul';
    const description = `${FORMAT_NAMES[format]}${hasFixedFields ? '' : `; ${mapper.latest.description}`}`;
    if (description !== this.#described) note(`${name}: ${description}`);
    this.#described = description;
    return mapper;
  }

  #importRow(input: Input, row: Row, mapper: RowMapper): void {
    const { leases, nowMs } = this.#options;
    if (row.isLeased === true && leases !== 'drop') {
      if (leases === undefined)
        throw new UsageError(
          `${input.name}, line ${row.line}: a key has a lease or a session, which can't be imported. Use --leases skip to leave such keys out, or --leases drop to import them as ordinary keys`,
        );
      this.totals.leased++;
      return;
    }
    const entry = mapper.entryOf(row);
    if ('problem' in entry) {
      this.#reject(input, entry);
      return;
    }
    this.#checkForm(input, entry, mapper.latest.isWholeRow);
    if (row.isTabular) this.#checkSpaces(input, entry);
    this.#warnings.check(input.name, row, mapper.latest);
    // Writing an expired row would erase the key's current value.
    if (entry.ttlMs === 0 || (entry.expiresMs ?? Number.POSITIVE_INFINITY) <= nowMs)
      this.lifetimes.alreadyExpired++;
    else this.#write(input, entry, this.#rows - 1);
  }

  /** Warns once about spaces around a key, which are easy to miss in a table. */
  #checkSpaces({ name }: Input, entry: Entry): void {
    if (this.#hasPaddedKey || (entry.key[0] !== 0x20 && entry.key.at(-1) !== 0x20)) return;
    this.#hasPaddedKey = true;
    this.#options.note(
      `warning: ${name}, line ${entry.line}: the key ${keyText(entry)} starts or ends with a space, which is stored as part of the key. If that is a mistake, remove the spaces from the file`,
    );
  }

  /** Warns once if some values are whole rows and others are a single field. */
  #checkForm({ name }: Input, { line }: Entry, isWholeRow: boolean): void {
    if (this.#forms.has(isWholeRow) || this.#forms.add(isWholeRow).size === 1) return;
    this.#options.note(
      `warning: ${name}, line ${line} has different fields than earlier rows, so ${isWholeRow ? 'the whole row' : 'only its value field'} is stored. To store all rows in the same form, use --whole-row or --value-field NAME`,
    );
  }

  #write(input: Input, entry: Entry, number: number): void {
    const { group, key, line } = entry;
    // Use U+0100 to separate the group from the key, because it can't occur in a Latin-1 string.
    const name =
      group === undefined
        ? key.toString('latin1')
        : `${group.toString('latin1')}\u0100${key.toString('latin1')}`;
    if (this.seen.repeats(name) && this.totals.duplicates++ === 0)
      this.firstDuplicate = `${keyText(entry)} in ${input.name}, line ${line}`;
    if (this.#writer === undefined) {
      this.#count(entry);
      this.#options.onPreview(entry);
      return;
    }
    this.#open.add(number);
    this.#writer.add(entry, name, (outcome: WriteOutcome) => {
      this.#open.delete(number);
      if (outcome === 'written') this.#count(entry);
      else if (outcome === 'kept') this.totals.kept++;
      else {
        const doubt = outcome.outcome === 'unknown' ? ' (an earlier attempt may have been applied)' : '';
        this.#reject(input, { line, problem: `${outcome.message}${doubt}` });
      }
    });
  }

  #count({ expiresMs, ttlMs }: Entry): void {
    const { nowMs, defaultTtlMs = Number.POSITIVE_INFINITY } = this.#options;
    this.totals.imported++;
    addLifetime(this.lifetimes, expiresMs === undefined ? (ttlMs ?? defaultTtlMs) : expiresMs - nowMs);
  }

  #reject({ name }: Input, { line, problem }: BadRow): void {
    this.totals.failed++;
    this.#options.onBadRow(`${name}, line ${line}: ${problem}`);
  }
}
