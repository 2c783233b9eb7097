/** Reads the expiry of rows as the options say. Where they leave its meaning open, the import stops and names the option to add. */

import { UsageError } from '../toolkit/output/terminal.ts';
import { badValueAdvice, isExpiryName, mayExpire, type NamedField, readingAdvice } from './expiry-advice.ts';
import { duplicateField, type Field, invalidField, namesText, type Row } from './row.ts';
import {
  type ExpiryFormat,
  isTtlUnit,
  type RowExpiry,
  readExpirationTime,
  readTtl,
  suggestedTtlUnit,
  ttlUnitAdvice,
  ttlUnitOf,
} from './row-expiry.ts';
import { TimeZone } from './time-zone.ts';

export interface ExpiryOptions {
  readonly expiryField?: string;
  readonly ttlField?: string;
  readonly expiryFormat?: ExpiryFormat;
  readonly timeZone?: string;
  readonly zeroTtl?: 'expired' | 'never';
  readonly ignoreExpiry?: boolean;
}

const none: RowExpiry = { kind: 'none' };

export class ExpiryReader {
  readonly #options: ExpiryOptions;
  readonly #source: string;
  readonly #nowMs: number;
  readonly #parse: (field: Field) => RowExpiry;

  /** Throws UsageError if a TTL has no unit, or if its name contradicts the unit. */
  constructor(options: ExpiryOptions, source: string, nowMs: number) {
    const { ttlField, expiryFormat, timeZone, zeroTtl } = options;
    this.#options = options;
    this.#source = source;
    this.#nowMs = nowMs;
    if (ttlField === undefined) {
      const order = isTtlUnit(expiryFormat) ? undefined : expiryFormat;
      const zone = timeZone === undefined ? undefined : new TimeZone(timeZone);
      this.#parse = (field) => readExpirationTime(field, nowMs, { order, zone });
      return;
    }
    const unit = ttlUnitOf(ttlField, expiryFormat);
    if (unit === undefined)
      throw new UsageError(`the TTL in ${namesText([ttlField])} needs a unit: ${ttlUnitAdvice(ttlField)}`);
    const suggested = suggestedTtlUnit(ttlField) ?? unit;
    if (suggested !== unit)
      throw new UsageError(
        `the name ${namesText([ttlField])} contradicts --expiry-format ${unit}. Use --expiry-format ${suggested}, or rename the field if it does hold ${unit}`,
      );
    this.#parse = (field) => readTtl(field, unit, zeroTtl);
  }

  /** Returns the names to check in a row that lacks the chosen field. */
  unread(names: readonly string[]): readonly string[] {
    return this.#options.ignoreExpiry === true ? [] : names.filter(isExpiryName);
  }

  /** Reads the field `name`. Throws RowError and UsageError. */
  read(row: Row, name: string | undefined, unread: readonly string[]): RowExpiry {
    const field = name === undefined ? undefined : row.field(name);
    if (name === undefined || field === undefined) {
      if (unread.length > 0) this.#rejectUnread(row, unread);
      return none;
    }
    if (field.isAmbiguous) throw duplicateField(name);
    const expiry = this.#parse(field);
    if (expiry.kind === 'ambiguous')
      throw this.#stop(row, invalidField(name, field.text, expiry.reason).message);
    if (expiry.kind !== 'invalid') return expiry;
    const advice = badValueAdvice({ name, field }, this.#options.ttlField !== undefined, this.#nowMs);
    throw invalidField(name, field.text, `${expiry.reason}. ${advice}`);
  }

  #rejectUnread(row: Row, names: readonly string[]): void {
    const fields = names
      .map((name): NamedField => ({ name, field: row.field(name) as Field }))
      .filter((named) => mayExpire(named, this.#nowMs));
    if (fields.length === 0) return;
    throw this.#stop(
      row,
      `the row appears to have an expiry in ${namesText(fields.map(({ name }) => name))}. ${readingAdvice(fields, this.#nowMs)}. If it is only data, add --ignore-expiry`,
    );
  }

  #stop({ line }: Row, problem: string): UsageError {
    return new UsageError(`${this.#source}, line ${line}: ${problem}`);
  }
}
