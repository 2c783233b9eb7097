/** Compares the outcomes of a release's tests with its expected differences. */

export const parts = ['conformance', 'acceptance', 'programs'] as const;
export type Part = (typeof parts)[number];

export type Outcome = {
  readonly test: string;
  /** The client that ran a conformance case. */
  readonly client?: string;
} & ({ readonly kind: 'passed' | 'not-run' } | { readonly kind: 'failed'; readonly failure: string });

export interface Difference {
  readonly releases: readonly string[];
  readonly part: Part;
  readonly test: string;
  /** The test must fail in this way, so that the entry doesn't hide another failure. */
  readonly failure: RegExp;
  /**
   * - `correction`: The release gave a wrong result.
   * - `cost`: The test checks the memory or the calls between nodes that an operation takes, and the result is the same.
   * - `wording`: The test compares text that may change without notice.
   * - `internals`: The test depends on something that no public interface shows.
   */
  readonly kind: 'correction' | 'cost' | 'wording' | 'internals';
  /** For a correction, this describes the wrong result. */
  readonly why: string;
}

/** Returns a message for each break, each test that didn't run, and each of the `expected` differences that didn't occur. */
export function problemsOf(outcomes: readonly Outcome[], expected: readonly Difference[]): string[] {
  const problems = outcomes.flatMap((outcome) =>
    problemOf(
      outcome,
      expected.find(({ test }) => test === outcome.test),
    ),
  );
  for (const { test } of expected)
    if (!outcomes.some((outcome) => outcome.test === test))
      problems.push(`NOT FOUND ${test}, although it is listed as a difference`);
  return outcomes.length === 0 ? ['No test ran.', ...problems] : problems;
}

function problemOf(outcome: Outcome, listed: Difference | undefined): string[] {
  const name = outcome.client === undefined ? outcome.test : `${outcome.test} (${outcome.client})`;
  switch (outcome.kind) {
    case 'not-run':
      return [`NOT RUN ${name}`];
    case 'passed':
      return listed === undefined ? [] : [`PASSED ${name}, although it is listed as a difference`];
    case 'failed':
      return listed?.failure.test(outcome.failure) ? [] : [`BREAK ${name}\n${outcome.failure}`];
  }
}
