/** Describes values that a user typed, for configuration errors. */

/** Converts a duration such as `1h` or `30 s`. Returns `undefined` for any other text. */
export function millisecondsOf(text: string): number | undefined {
  const unitsMs = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
  const [, amount, unit] = /^(\d+(?:\.\d+)?) ?(ms|s|m|h|d)$/.exec(text) ?? [];
  return unit === undefined ? undefined : Math.round(Number(amount) * unitsMs[unit as keyof typeof unitsMs]);
}

/** JSON in which unusual spaces and invisible characters are written as escapes. */
export function visible(value: unknown): string {
  return JSON.stringify(value).replace(
    /[\u00a0\u2000-\u200f\u2028-\u202f\u2060\u3000\ufeff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
