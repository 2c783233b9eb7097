import { grouped } from '../core/failure.ts';

export interface Field {
  /** The content of a string or a CSV cell, or the source text of any other JSON value. */
  readonly text: string;
  /** For `binary`, `text` is base64. `json` means an object or array, and `literal` means a number or boolean. */
  readonly type: 'string' | 'binary' | 'json' | 'literal' | 'null';
  /** True if the row has this field twice, with different values. */
  readonly isAmbiguous?: boolean;
}

/** A CSV row, a JSON object, or an entry of another database's export. */
export interface Row {
  /** The 1-based line where the row starts. */
  readonly line: number;
  /** The member name, if the row is a member of one large JSON object. */
  readonly name?: string;
  /** True for CSV, where all rows have the same fields, and a number is a string. */
  readonly isTabular?: boolean;
  /** True if the key has an etcd lease or a Consul session, whose end can't be imported. */
  readonly isLeased?: boolean;
  fieldNames(): readonly string[];
  field(name: string): Field | undefined;
  whole(): Field;
}

/** A row that can't be imported. It doesn't affect later rows. */
export interface BadRow {
  readonly line: number;
  readonly problem: string;
}

/** Rows in file order, with one batch per chunk of text. Throws UsageError if the rest of the input can't be read. */
export type RowBatches = AsyncIterable<readonly (Row | BadRow)[]>;

/** Reports something that the user should know but that doesn't prevent the import. */
export type Note = (text: string) => void;

/** The maximum row length in characters. It stops a missing quote or bracket from pulling the whole file into memory. */
export const rowLengthMax: number = 16 * 1024 * 1024;

/** Spreadsheets and awk show a large number with at most six digits. */
export const roundedNumber: RegExp = /^-?\d([.,]\d{1,5})?E\+(09|[1-9]\d)$/i;

/** Finds a field name. An exact match wins over one that differs in case or surrounding spaces. */
export function findName(names: readonly string[], wanted: string): string | undefined {
  if (names.includes(wanted)) return wanted;
  const folded = wanted.trim().toLowerCase();
  return names.find((name) => name.trim().toLowerCase() === folded);
}

export function rowsText(count: number): string {
  return `${grouped(count)} ${count === 1 ? 'row' : 'rows'}`;
}

/** Formats names for a message, such as `"id", "name"`. */
export function namesText(names: readonly string[]): string {
  const shown = names.slice(0, 12).map((name) => JSON.stringify(name.slice(0, 40)));
  return [...shown, ...(names.length > shown.length ? ['...'] : [])].join(', ');
}

/** Makes the current row a bad row. */
export class RowError extends Error {}

export function duplicateField(name: string): RowError {
  return new RowError(`the field ${namesText([name])} appears twice with different values. Keep only one`);
}

export function invalidField(name: string, text: string, reason: string): RowError {
  return new RowError(`the field ${namesText([name])} holds ${namesText([text])}, which ${reason}`);
}
