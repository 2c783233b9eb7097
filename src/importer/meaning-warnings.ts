/** Warns if an import keeps the bytes of its rows, but may lose their order or identity. Each warning appears once. */

import { shellWord } from '../core/shell-words.ts';
import { decimalOf, type Padding, widened } from './padded-number.ts';
import { type Note, namesText, type Row, roundedNumber } from './row.ts';
import { type MappingOptions, type RowMapping, sortNumberText } from './row-mapping.ts';

/** Summarizes the values of a key field that has held only numbers. */
interface SortNumbers {
  readonly width: string;
  padding: Padding;
  losesOrder: boolean;
}

/** Fits every 64-bit integer, which leaves room for the keys that the application writes later. */
const suggestedPadding: Padding = { digits: 20, decimals: 0 };

export class MeaningWarnings {
  readonly #note: Note;
  /** The field that an option names as the expiry, until a row has it. */
  #unseenField: string | undefined;
  #hasRoundedKey = false;
  /** The values of each sort field, by its index in the key template. */
  readonly #sortFields = new Map<number, SortNumbers | 'text'>();
  #mapping: RowMapping | undefined;

  constructor({ expiryField, ttlField }: MappingOptions, note: Note) {
    this.#unseenField = expiryField ?? ttlField;
    this.#note = note;
  }

  check(source: string, row: Row, mapping: RowMapping): void {
    this.#mapping = mapping;
    if (this.#unseenField !== undefined && mapping.hasExpiryField(row)) this.#unseenField = undefined;
    if (row.isTabular) for (const name of mapping.keyFields) this.#checkRounding(source, row, name);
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
    const paddings = new Map<number, Padding>();
    for (const [at, seen] of this.#sortFields)
      if (seen !== 'text' && seen.losesOrder) paddings.set(at, seen.padding);
    if (paddings.size > 0)
      this.#note(
        `warning: the numbers in the keys sort as text, where 9 comes after 12. To keep their order, choose the key with --key-template ${shellWord(this.#mapping.templateWith(paddings))} instead`,
      );
  }

  #checkRounding(source: string, row: Row, name: string): void {
    const text = row.field(name)?.text ?? '';
    if (this.#hasRoundedKey || !roundedNumber.test(text)) return;
    this.#hasRoundedKey = true;
    this.#note(
      `warning: ${source}, line ${row.line}: the field ${namesText([name])} holds ${namesText([text])}, which looks like a number that a spreadsheet has rounded, so the key may be wrong. Export the column as text`,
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
