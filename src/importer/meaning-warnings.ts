/** Warns if an import keeps the bytes of its rows, but may lose their expiry, order or identity. Each warning appears once. */

import { shellWord } from '../core/shell-words.ts';
import {
  columnDoubt,
  meansNever,
  type NamedField,
  readingAdvice,
  rewritingAdvice,
  roundedNumber,
  valueDoubt,
} from './expiry-advice.ts';
import { decimalOf, type Padding, widened } from './padded-number.ts';
import { type Note, namesText, type Row, rowsText } from './row.ts';
import { type Entry, type MappingOptions, type RowMapping, sortNumberText } from './row-mapping.ts';

/** Summarizes the values of a key field that has held only numbers. */
interface SortNumbers {
  readonly width: string;
  padding: Padding;
  losesOrder: boolean;
}

/** Fits every 64-bit integer, which leaves room for the keys that the application writes later. */
const suggestedPadding: Padding = { digits: 20, decimals: 0 };
const roundedKey =
  'looks like a number that a spreadsheet has rounded, so the key may be wrong. Export the column as text';

export class MeaningWarnings {
  readonly #note: Note;
  readonly #nowMs: number;
  /** The field that an option names as the expiry, until a row has it. */
  #unseenField: string | undefined;
  readonly #isTtl: boolean;
  readonly #expiryFormat: MappingOptions['expiryFormat'];
  /** True once the first value of the expiry field has been checked. */
  #isColumnChecked = false;
  readonly #doubts = new Set<string>();
  #hasLostExpiry = false;
  #hasGuessedZone = false;
  #expired = 0;
  #firstExpired = '';
  /** The values of each sort field, by its index in the key template. */
  readonly #sortFields = new Map<number, SortNumbers | 'text'>();
  #mapping: RowMapping | undefined;

  constructor({ expiryField, ttlField, expiryFormat }: MappingOptions, nowMs: number, note: Note) {
    this.#unseenField = expiryField ?? ttlField;
    this.#isTtl = ttlField !== undefined;
    this.#expiryFormat = expiryFormat;
    this.#nowMs = nowMs;
    this.#note = note;
  }

  check(source: string, row: Row, entry: Entry, mapping: RowMapping): void {
    this.#mapping = mapping;
    const expiry = mapping.expiryField(row);
    if (expiry !== undefined) this.#checkExpiry(source, entry, expiry);
    if (row.isTabular) this.#checkRounding(source, row, mapping.keyFields);
    if (entry.expiresMs !== undefined && entry.expiresMs <= this.#nowMs && this.#expired++ === 0)
      this.#firstExpired = `${source}, line ${row.line}`;
    if (entry.lacksZone && !this.#hasGuessedZone) {
      this.#hasGuessedZone = true;
      this.#note(
        `warning: ${source}, line ${row.line}: the expiration time has no time zone, so it is read as UTC. If it is a local time, add an offset such as +01:00`,
      );
    }
    if (!this.#hasLostExpiry) this.#checkLostExpiry(source, row, mapping.ignoredExpiryFields);
    for (const { at, name, isLast } of mapping.sortFields)
      this.#checkOrder(at, sortNumberText(row, name), isLast);
  }

  /** Reports the warnings that depend on all rows. */
  finish(): void {
    if (this.#mapping === undefined) return;
    if (this.#unseenField !== undefined)
      this.#note(
        `warning: no row has a field named ${namesText([this.#unseenField])}, so no expiry was read. The last row has ${namesText(this.#mapping.names)}`,
      );
    if (this.#expired > 0)
      this.#note(
        `warning: ${rowsText(this.#expired)} had already expired, first in ${this.#firstExpired}. Expired keys read as absent`,
      );
    const paddings = new Map<number, Padding>();
    for (const [at, seen] of this.#sortFields)
      if (seen !== 'text' && seen.losesOrder) paddings.set(at, seen.padding);
    if (paddings.size > 0)
      this.#note(
        `warning: the numbers in the keys sort as text, where 9 comes after 12. To keep their order, choose the key with --key-template ${shellWord(this.#mapping.templateWith(paddings))} instead`,
      );
  }

  #checkExpiry(source: string, { line, expiresMs, ttlMs }: Entry, named: NamedField): void {
    this.#unseenField = undefined;
    const hasExpiry = (expiresMs ?? ttlMs) !== undefined;
    if (hasExpiry && !this.#isColumnChecked) {
      this.#isColumnChecked = true;
      this.#doubt(source, line, named, columnDoubt(named, this.#isTtl, this.#expiryFormat, this.#nowMs));
    }
    this.#doubt(source, line, named, valueDoubt(named.field, this.#isTtl, hasExpiry, this.#nowMs));
  }

  #checkRounding(source: string, row: Row, names: readonly string[]): void {
    for (const name of names) {
      const field = row.field(name);
      if (field !== undefined && roundedNumber.test(field.text))
        this.#doubt(source, row.line, { name, field }, roundedKey);
    }
  }

  #doubt(source: string, line: number, { name, field }: NamedField, doubt: string | undefined): void {
    if (doubt === undefined || this.#doubts.has(doubt)) return;
    this.#doubts.add(doubt);
    this.#note(
      `warning: ${source}, line ${line}: the field ${namesText([name])} holds ${namesText([field.text])}, which ${doubt}`,
    );
  }

  #checkLostExpiry(source: string, row: Row, names: readonly string[]): void {
    const fields = names.flatMap((name): NamedField[] => {
      const field = row.field(name);
      return field === undefined || meansNever(field, this.#nowMs) ? [] : [{ name, field }];
    });
    const [first] = fields;
    if (first === undefined) return;
    const readable = fields.flatMap((named) => {
      const advice = readingAdvice(named, this.#nowMs);
      return advice === undefined ? [] : [{ name: named.name, advice }];
    });
    // Prefer an expiration time, because a TTL starts again at the import.
    const { name, advice } = readable.find((each) => each.advice.includes('--expiry-field')) ??
      readable[0] ?? { name: first.name, advice: rewritingAdvice(first.name) };
    this.#hasLostExpiry = true;
    this.#note(
      `warning: ${source}, line ${row.line} appears to have an expiry in ${namesText([name])}, which is ignored. ${advice}`,
    );
  }

  #checkOrder(at: number, text: string, isLast: boolean): void {
    const known = this.#sortFields.get(at);
    if (known === 'text') return;
    const number = decimalOf(text);
    if (number === undefined) {
      this.#sortFields.set(at, 'text');
      return;
    }
    // Unsigned numbers of one width are already in order. At the end of a key, their fractions may differ in length.
    const point = `${text}.`.indexOf('.');
    const width = isLast ? `${point}` : `${point}/${text.length}`;
    const seen = known ?? { width, padding: suggestedPadding, losesOrder: false };
    seen.padding = widened(seen.padding, number);
    seen.losesOrder ||= width !== seen.width || /[^\d.]/.test(text);
    this.#sortFields.set(at, seen);
  }
}
