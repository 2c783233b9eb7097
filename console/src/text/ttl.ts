/** Converts a TTL to and from the text in a form. */

const unitMs: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

const ttlMsMax = 36_500 * 86_400_000;

export const ttlHint = 'Enter a duration of up to 100 years, such as 30s, 1h30m or 7d.';

/** Parses a duration in the CLI's syntax, such as `1h30m`. Returns undefined unless it is positive and at most 100 years. */
export function ttlMsOf(text: string): number | undefined {
  const compact = text.replace(/\s/g, '');
  if (!/^(\d{1,12}(ms|[smhd]))+$/.test(compact)) return undefined;
  const parts = [...compact.matchAll(/(\d+)(ms|[smhd])/g)];
  const ms = parts.reduce((sum, [, count, unit = '']) => sum + Number(count) * (unitMs[unit] ?? 0), 0);
  return ms > 0 && ms <= ttlMsMax ? ms : undefined;
}

/** Unlike `durationText`, this doesn't round, so `ttlMsOf` reverses it. */
export function ttlText(ms: number): string {
  let [text, rest] = ['', ms];
  for (const [unit, size] of Object.entries(unitMs).reverse()) {
    if (rest >= size) text += `${Math.floor(rest / size)}${unit}`;
    rest %= size;
  }
  return text;
}

/** An empty field is valid. */
export function isValidTtl(text: string): boolean {
  return text === '' || ttlMsOf(text) !== undefined;
}
