/** Compares the hashes that two processes report for the same seeds. */

export interface HashRun {
  /** The Node version. */
  readonly version: string;
  /** Lines in the form `seed hash`. */
  readonly lines: readonly string[];
  /** The full output, which is shown if lines are missing. */
  readonly output: string;
}

/** Returns a report and an exit code: 0 if equal, 1 if different, and 2 if there is nothing to compare. */
export function hashComparisonText(
  one: HashRun,
  other: HashRun,
  { first, seeds }: { readonly first: number; readonly seeds: number },
): { readonly text: string; readonly exitCode: 0 | 1 | 2 } {
  const [ones, others] = [hashesOf(one), hashesOf(other)];
  for (const [{ version, output }, hashes] of [
    [one, ones],
    [other, others],
  ] as const) {
    if (hashes.size === seeds) continue;
    return { text: `${version} ran ${hashes.size} of ${seeds} seeds:\n${output}`, exitCode: 2 };
  }
  const different = [...ones].filter(([seed, hash]) => others.get(seed) !== hash);
  if (different.length === 0) {
    const versions =
      one.version === other.version ? `${one.version} twice` : `${one.version}, ${other.version}`;
    return { text: `${seeds} seeds from ${first}: identical hashes (${versions})`, exitCode: 0 };
  }
  const lines = different.map(
    ([seed, hash]) =>
      `seed ${seed}: ${hash} on ${one.version}, ${others.get(seed) ?? 'none'} on ${other.version}`,
  );
  const head = `${different.length} of ${seeds} seeds from ${first} have different hashes: compare their traces (--seed N --trace)`;
  return { text: [head, ...lines].join('\n'), exitCode: 1 };
}

function hashesOf({ lines }: HashRun): ReadonlyMap<string, string> {
  return new Map(
    lines.flatMap((line) => {
      const [, seed, hash] = /^(\d+) ([0-9a-f]{16}|-)$/.exec(line) ?? [];
      return seed === undefined || hash === undefined ? [] : [[seed, hash] as const];
    }),
  );
}
