/** What the name of a field says about its expiry. */

export const TTL_UNITS = [
  'nanoseconds',
  'microseconds',
  'milliseconds',
  'seconds',
  'minutes',
  'hours',
  'days',
  'weeks',
] as const;
export type TtlUnit = (typeof TTL_UNITS)[number];

/** Months and years have no fixed length, so the import can't read them. */
export type NamedUnit = TtlUnit | 'months' | 'years';

/** Most abbreviations count only at the end, because `min_ttl` isn't in minutes. Seconds come last because of `day(s)`. */
const unitNames: readonly (readonly [NamedUnit, RegExp])[] = [
  ['nanoseconds', /_(nano(s|secs?|seconds?)?_|(ns|nsecs?)_$)/],
  ['microseconds', /_(micro(s|secs?|seconds?)?_|(us|usecs?)_$)/],
  ['milliseconds', /_(milli(s|secs?|seconds?)?|ms|msecs?|pttl)_/],
  ['minutes', /_((minutes?|mins)_|(min|m)_$)/],
  ['hours', /_((hours?|hrs?)_|h_$)/],
  ['days', /_(days?_|d_$)/],
  ['weeks', /_((weeks?|wks?)_|w_$)/],
  ['months', /_months?_/],
  ['years', /_(years?|yrs?)_/],
  ['seconds', /_((seconds?|secs?)_|s_$)/],
];
const expiryName = /_(p?ttl|time_?to_?live|valid_?(until|to)|p?expir(e|es|y|ation)_?(at|on|in|date|time)?)_/;

export function isExpiryName(name: string): boolean {
  return expiryName.test(wordsOf(name));
}

export function unitInName(name: string): NamedUnit | undefined {
  const words = wordsOf(name);
  return unitNames.find(([, pattern]) => pattern.test(words))?.[0];
}

/** Returns true if the name suggests a point in time, not a duration. */
export function isTimeName(name: string): boolean {
  return /(_|expires?|expiry|valid)(at|on|date|until|timestamp|epoch)_$/.test(wordsOf(name));
}

/** The unit of a TTL if the user specifies none. Recognizing more names here would change what existing commands store. */
export function defaultUnit(name: string): TtlUnit {
  const words = name.replace(/(?<=[a-z])(?=[A-Z])|\W+/g, '_').toLowerCase();
  return /(^|_)(pttl|ttlms|ms|millis|milliseconds)_?$/.test(words) ? 'milliseconds' : 'seconds';
}

/** Turns `TTL (hours)`, `ttlHours` and `TTLHOURS` into `_ttl_hours_`. */
function wordsOf(name: string): string {
  return `_${name.replace(/(?<=[a-z])(?=[A-Z])/g, '_')}_`
    .toLowerCase()
    .replace(/[µμ]/g, 'u')
    .replace(/[\W_]+/g, '_')
    .replace(/(?<=_p?ttl)(?!_)/, '_');
}
