/** Generates the JSON records that the clients exchange in json-values.test.ts, in every form that a released client writes. */

import fc from 'fast-check';
import { stringifyJson } from '../typescript/src/json.ts';

const billion = 1_000_000_000n;
const pad = (number: number | bigint, digits = 2): string => String(number).padStart(digits, '0');
const between = (min: number, max: number): fc.Arbitrary<number> => fc.integer({ min, max });
const joined = (...parts: fc.Arbitrary<string>[]): fc.Arbitrary<string> =>
  fc.tuple(...parts).map((texts) => texts.join(''));

/** Years 0 and 9999 are separate, because an offset can move them out of the range of RFC 3339. */
const usualYear = fc.oneof(between(1, 9998), between(1900, 2100)).map((year) => pad(year, 4));
const distantYear = fc.oneof(
  between(10_001, 270_000).map((year) => `+${pad(year, 6)}`),
  between(2, 270_000).map((year) => `-${pad(year, 6)}`),
);

/** A stored time may omit the seconds on the full minute. */
function seconds(digitsMax: number, mayOmit: boolean): fc.Arbitrary<string> {
  const fraction = fc.string({ unit: between(0, 9).map(String), maxLength: digitsMax });
  const any = fc
    .tuple(between(0, 59), fraction)
    .map(([second, digits]) => `:${pad(second)}${digits && `.${digits}`}`);
  return fc.oneof(any, fc.constantFrom(':00', mayOmit ? '' : ':00.000'));
}

function minute(year: fc.Arbitrary<string>): fc.Arbitrary<string> {
  const rest = fc.date({
    min: new Date('2001-01-01'),
    max: new Date('2001-12-31T23:59Z'),
    noInvalidDate: true,
  });
  return joined(
    year,
    rest.map((date) => date.toISOString().slice(4, 16)),
  );
}

const offset = fc.oneof(
  fc.constantFrom('Z', '+00:00', '+18:00', '-18:00'),
  joined(
    fc.constantFrom('+', '-'),
    between(1, 17 * 60).map((all) => `${pad(Math.floor(all / 60))}:${pad(all % 60)}`),
  ),
);
const timeEdges = fc.constantFrom(
  '0000-01-01T00:00:00Z',
  '0001-01-01T00:00:00Z',
  '1582-10-10T00:00:00Z',
  '1969-12-31T23:59:59.999Z',
  '2024-02-29T12:00:00Z',
  '9999-12-31T23:59:59.999Z',
);

function times(digitsMax: number, mayOmit: boolean, offsets = offset): fc.Arbitrary<string> {
  const any = joined(minute(usualYear), seconds(digitsMax, mayOmit), offsets);
  return fc.oneof({ arbitrary: any, weight: 5 }, timeEdges);
}

/** Before a region adopted standard time, its offset had seconds. */
const historicOffset = fc.constantFrom('+00:53:28', '-00:44:30');
const regionalTime = joined(
  minute(between(1990, 2100).map(String)),
  seconds(9, true),
  fc.constantFrom('+05:30[Asia/Kolkata]', '-10:00[Pacific/Honolulu]', 'Z[UTC]'),
);

const long = fc.oneof(
  fc.bigInt(-(2n ** 63n), 2n ** 63n - 1n),
  fc.bigInt(-5n, 5n).map((step) => 2n ** 53n + step),
  fc.bigInt(-(10n ** 13n), 10n ** 13n),
);

/** Go writes nanoseconds, Java writes ISO 8601, and Rust writes an object. */
const duration = fc
  .oneof(
    long,
    fc.bigInt(-9000n, 9000n).map((count) => count * billion),
  )
  .chain((nanos) => {
    const [sign, size] = nanos < 0n ? ['-', -nanos] : ['', nanos];
    const iso = `PT${sign}${size / billion}.${pad(size % billion, 9)}S`;
    return fc.constantFrom<unknown>(
      nanos,
      iso,
      nanos < 0n ? nanos : { secs: size / billion, nanos: size % billion },
    );
  });

/** Go writes base64, Java writes signed numbers, and Rust writes unsigned ones. */
const bytes = fc
  .uint8Array()
  .chain((all) =>
    fc.constantFrom<unknown>(Buffer.from(all).toString('base64'), [...new Int8Array(all)], [...all]),
  );

/** The second range is where Java 17 prints a double with 18 digits. */
const float = fc.oneof(
  fc.double({ noNaN: true, noDefaultInfinity: true }),
  fc.noBias(fc.double({ min: 1e16, max: 1e19, noNaN: true })),
);

const text = fc.oneof(
  fc.string({ unit: 'binary' }),
  fc.string({ unit: fc.constantFrom(...'"\\/<&\0\n\x7f\u2028\ufeff\ufffd\uffffé😀', 'e\u0301', '\\ufffd') }),
  fc.constantFrom(
    '__proto__',
    'constructor',
    'toJSON',
    'null',
    '12345678901234567890',
    '2026-01-02T10:00+01:00',
  ),
);

const { untyped } = fc.letrec<{ untyped: unknown }>((tie) => ({
  untyped: fc.oneof(
    { maxDepth: 4 },
    fc.oneof(fc.constantFrom(null, true, false), long, fc.bigInt(2n ** 63n, 2n ** 64n - 1n), float, text),
    fc.array(tie('untyped'), { maxLength: 4 }),
    fc.dictionary(text, tie('untyped'), { maxKeys: 4 }),
  ),
}));
const deeplyNested = fc
  .tuple(untyped, between(1, 50))
  .map(([value, depth]) => Array.from({ length: depth }).reduce((inner) => [{ inner }], value));

const fields = {
  time: fc.oneof({ arbitrary: times(9, true), weight: 4 }, times(9, true, historicOffset)),
  instant: times(9, false),
  zoned: fc.oneof(times(9, true), regionalTime),
  date: fc.option(times(3, false)),
  local: joined(minute(usualYear), seconds(9, false)),
  duration,
  bytes,
  integer: long,
  floats: fc.array(float),
  text: fc.option(text),
  untyped: fc.oneof({ arbitrary: untyped, weight: 5 }, deeplyNested),
  children: fc.constant([]),
};

export const records: fc.Arbitrary<string> = fc
  .record({ ...fields, children: fc.array(fc.record(fields), { maxLength: 2 }) })
  .map(stringifyJson);

const distantTime = joined(minute(distantYear), seconds(3, false), offset);

export const distantRecords: fc.Arbitrary<string> = fc
  .record({ ...fields, time: distantTime })
  .map(stringifyJson);

/** A record as `JSON.parse` returns it, except that each number is replaced by its source text. */
interface Parsed {
  readonly time: string;
  readonly instant: string;
  readonly zoned: string;
  readonly date: string | null;
  readonly local: string;
  readonly duration: Digits | string | { readonly secs: Digits; readonly nanos: Digits };
  readonly bytes: string | readonly Digits[];
  readonly integer: Digits;
  readonly floats: readonly Digits[];
  readonly untyped: unknown;
  readonly children: readonly Parsed[];
}

class Digits {
  readonly source: string;

  constructor(source: string) {
    this.source = source;
  }

  /** Zero has no sign, because JavaScript doesn't write one. */
  get float(): number {
    return Number(this.source) + 0;
  }

  /** An integer of up to 64 bits must keep its digits, and any other number its value as a float. */
  get meaning(): string {
    return /^-?[1-9]\d*$/.test(this.source) && Math.abs(this.float) <= 2 ** 64
      ? this.source
      : String(this.float);
  }
}

function parse(json: string): Parsed {
  return JSON.parse(json, (_name, value, context?: { source: string }) =>
    typeof value === 'number' ? new Digits(context?.source ?? '') : value,
  );
}

/** Returns a form of a record that is equal for all spellings of the same values. */
export function meaningOf(json: string): object {
  const meaning = (record: Parsed): object => ({
    ...record,
    time: instantOf(record.time),
    // Go moves a time to UTC if its offset has seconds.
    offset: offsetOf(record.time) % 60 === 0 ? offsetOf(record.time) : 0,
    instant: instantOf(record.instant),
    zoned: instantOf(record.zoned),
    date: record.date && instantOf(record.date),
    local: instantOf(`${record.local}Z`),
    duration: nanosOf(record.duration),
    bytes:
      typeof record.bytes === 'string'
        ? record.bytes
        : Buffer.from(record.bytes.map(({ float }) => float)).toString('base64'),
    floats: record.floats.map(({ float }) => float),
    untyped: untypedMeaning(record.untyped),
    children: record.children.map(meaning),
  });
  return meaning(parse(json));
}

export function timesIn(json: string): string[] {
  const { time, instant, zoned, date, local } = parse(json);
  return [time, instant, zoned, local, ...(date === null ? [] : [date])];
}

function untypedMeaning(value: unknown): unknown {
  if (value instanceof Digits) return { number: value.meaning };
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(untypedMeaning);
  return new Map(Object.entries(value).map(([name, item]) => [name, untypedMeaning(item)]));
}

const timeParts = /^([+-]?\d+)-(\d\d)-(\d\d)T(\d\d):(\d\d)(?::(\d\d)(?:\.(\d+))?)?(Z|[+-][\d:]+)(?:\[.+\])?$/;

function partsOf(time: string): (string | undefined)[] {
  const parts = timeParts.exec(time);
  if (parts === null) throw new Error(`${time} is not a time in ISO 8601 format`);
  return parts.slice(1);
}

/** Returns the offset in seconds. */
function offsetOf(time: string): number {
  const text = partsOf(time)[7] as string;
  const [hours = 0, minutes = 0, rest = 0] = text.slice(1).split(':').map(Number);
  const size = hours * 3600 + minutes * 60 + rest;
  return text.startsWith('-') ? 0 - size : size;
}

/** Returns the nanoseconds since the Unix epoch. */
function instantOf(time: string): bigint {
  const [year, month, day, hours, minutes, second = '0', fraction = ''] = partsOf(time);
  const date = new Date(0);
  date.setUTCFullYear(Number(year), Number(month) - 1, Number(day));
  date.setUTCHours(Number(hours), Number(minutes), Number(second) - offsetOf(time));
  return BigInt(date.getTime()) * 1_000_000n + BigInt(fraction.padEnd(9, '0'));
}

function nanosOf(value: Parsed['duration']): bigint {
  if (value instanceof Digits) return BigInt(value.source);
  if (typeof value !== 'string') return BigInt(value.secs.source) * billion + BigInt(value.nanos.source);
  let nanos = 0n;
  for (const [, sign, whole, fraction = '', unit] of value.matchAll(/(-?)(\d+)(?:\.(\d+))?([HMS])/g))
    nanos +=
      BigInt(`${sign}${whole}${fraction.padEnd(9, '0')}`) * (unit === 'H' ? 3600n : unit === 'M' ? 60n : 1n);
  return nanos;
}
