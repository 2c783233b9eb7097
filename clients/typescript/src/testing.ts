/**
 * Test utilities that check whether a resolver is commutative, associative and idempotent. Clients may resolve the same siblings
 * concurrently, in different orders and combinations, and they converge only if these laws hold. Requires `fast-check`.
 */

import fc from 'fast-check';
import type { Resolver } from './resolver.ts';
import { Value, type ValueLike } from './value.ts';
import { compareWritten, type Version } from './version.ts';

/** A law that a resolver must satisfy. */
export type ResolverLaw =
  /** The resolver never throws. */
  | 'total'
  /** The order of the versions does not matter. */
  | 'commutative'
  /** Resolving the versions in stages gives the same result as resolving them all at once. */
  | 'associative'
  /** A duplicate value doesn't change the result. */
  | 'idempotent';

/** Options for a resolver check. */
export interface ResolverCheckOptions {
  /** The number of cases to try for each law. Default: 300. */
  readonly runs?: number | undefined;
  /** The random seed. Pass the seed of a failed check to reproduce the failure. Default: a new seed. */
  readonly seed?: number | undefined;
  /** Compares two results. Default: equal bytes, content type and metadata. */
  readonly equals?: ((a: Value, b: Value) => boolean) | undefined;
}

/** The smallest case found that violates a law. */
export interface ResolverCounterexample {
  readonly law: ResolverLaw;
  readonly versions: readonly Version[];
  /** The two results that should have been equal. `undefined` means an absent key. Empty if the violated law is `total`. */
  readonly results: readonly (Value | undefined)[];
  /** The error that the resolver threw, if the violated law is `total`. */
  readonly thrown: unknown;
  readonly seed: number;
  /** A human-readable summary. */
  readonly message: string;
}

/** The result of a resolver check. */
export type ResolverCheck =
  | { readonly kind: 'passed'; readonly runs: number }
  | ({ readonly kind: 'failed' } & ResolverCounterexample);

const RUNS_DEFAULT = 300;

/**
 * Checks a resolver against versions that hold generated or example values, mixed with deletions.
 *
 *     const check = checkResolver(jsonSetUnion, fc.array(fc.string()).map((items) => Value.json(items)));
 *     assert.equal(check.kind, 'passed', check.message);
 */
export function checkResolver(
  resolver: Resolver,
  values: fc.Arbitrary<ValueLike> | readonly ValueLike[],
  options: ResolverCheckOptions = {},
): ResolverCheck {
  const { runs = RUNS_DEFAULT, seed = fc.sample(fc.integer(), 1)[0] as number } = options;
  const versions = versionsOf('generate' in values ? values : fc.constantFrom(...values));
  for (const { law, sides } of laws) {
    const failed = check(law, sides, versions, resolver, { ...options, runs, seed });
    if (failed !== undefined) return { kind: 'failed', ...failed };
  }
  return { kind: 'passed', runs: runs * laws.length };
}

/** Throws an Error with the counterexample if a resolver violates a law. */
export function assertResolver(...args: Parameters<typeof checkResolver>): void {
  const found = checkResolver(...args);
  if (found.kind === 'failed') throw new Error(found.message, { cause: found.thrown });
}

type Resolve = (versions: readonly Version[]) => Value | undefined;

/** A resolver law, written as an equation. For any three versions, all results that `sides` returns must be equal. */
interface Law {
  readonly law: ResolverLaw;
  readonly sides: (resolve: Resolve, versions: Three) => readonly (Value | undefined)[];
}

type Three = readonly [Version, Version, Version];

const laws: readonly Law[] = [
  { law: 'total', sides: (resolve, versions) => [resolve(versions)] },
  {
    law: 'commutative',
    sides: (resolve, [a, b, c]) => [
      resolve([a, b, c]),
      resolve([b, a, c]),
      resolve([c, b, a]),
      resolve([b, c, a]),
    ],
  },
  {
    law: 'associative',
    sides: (resolve, [a, b, c]) => [
      resolve([a, b, c]),
      resolve([resolvedVersion(resolve, [a, b]), c]),
      resolve([a, resolvedVersion(resolve, [b, c])]),
    ],
  },
  {
    law: 'idempotent',
    // Two clients that resolve the same siblings write the same value under different dots.
    sides: (resolve, [a, b]) => [resolve([a]), resolve([a, a]), resolve([a, { ...a, dot: b.dot }])],
  },
];

/** Returns the version that a client would write after resolving two siblings. It takes the later sibling's dot and timestamp. */
function resolvedVersion(resolve: Resolve, versions: readonly [Version, Version]): Version {
  const value = resolve(versions);
  const [a, b] = versions;
  const { dot, clock, writtenAt, writtenAtMicros, expireTime } = compareWritten(a, b) < 0 ? b : a;
  const written = { dot, clock, writtenAt, writtenAtMicros, expireTime };
  return value === undefined ? { kind: 'deleted', ...written } : { kind: 'value', value, ...written };
}

/** Generates three versions with distinct dots. Many share a timestamp, and some are deletions. */
function versionsOf(values: fc.Arbitrary<ValueLike>): fc.Arbitrary<Three> {
  const contents = fc.option(values.map(Value.of), { nil: undefined, freq: 4 });
  const one = fc.record({
    value: contents,
    replica: fc.integer({ min: 1, max: 3 }),
    writtenAtMicros: fc.integer({ min: 0, max: 3 }),
  });
  return fc.tuple(one, one, one).map((three) => three.map(versionAt) as unknown as Three);
}

function versionAt(
  fields: { readonly value: Value | undefined; readonly replica: number; readonly writtenAtMicros: number },
  place: number,
): Version {
  const { value, replica, writtenAtMicros } = fields;
  const written = {
    dot: { replica, epoch: 1, counter: place + 1 },
    clock: [],
    writtenAt: new Date(writtenAtMicros / 1000),
    writtenAtMicros,
    expireTime: undefined,
  };
  return value === undefined ? { kind: 'deleted', ...written } : { kind: 'value', value, ...written };
}

function check(
  law: ResolverLaw,
  sides: Law['sides'],
  versions: fc.Arbitrary<Three>,
  resolver: Resolver,
  options: ResolverCheckOptions & { readonly runs: number; readonly seed: number },
): ResolverCounterexample | undefined {
  const resolve: Resolve = (given) => {
    const value = resolver(given);
    return value === undefined ? undefined : Value.of(value);
  };
  const equals = options.equals ?? ((a: Value, b: Value): boolean => a.equals(b));
  const differing = (three: Three): readonly (Value | undefined)[] | undefined => {
    const [first, ...others] = sides(resolve, three);
    const other = others.findIndex((one) => !same(first, one, equals));
    return other < 0 ? undefined : [first, others[other]];
  };
  const property = fc.property(versions, (three) => differing(three) === undefined);
  const { failed, counterexample } = fc.check(property, { numRuns: options.runs, seed: options.seed });
  if (!failed || counterexample === null) return undefined;

  const [three] = counterexample;
  const { seed } = options;
  try {
    const results = differing(three) ?? [];
    return {
      law,
      versions: three,
      results,
      thrown: undefined,
      seed,
      message: text(law, three, results, seed),
    };
  } catch (thrown) {
    const message = `${text('total', three, [], seed)}\n  threw ${thrown}`;
    return { law: 'total', versions: three, results: [], thrown, seed, message };
  }
}

function same(a: Value | undefined, b: Value | undefined, equals: (a: Value, b: Value) => boolean): boolean {
  return a === undefined || b === undefined ? a === b : equals(a, b);
}

function text(
  law: ResolverLaw,
  versions: readonly Version[],
  results: readonly (Value | undefined)[],
  seed: number,
): string {
  const lines = versions.map(
    (version) =>
      `  ${version.kind === 'value' ? valueText(version.value) : 'deleted'}, written at ${version.writtenAtMicros} us by ${version.dot.replica}`,
  );
  const outcome =
    results.length === 0
      ? ''
      : `\n  resolve to ${results.map(valueText).join(' or ')}, but should have one result`;
  return `the resolver is not ${law} (seed ${seed}):\n${lines.join('\n')}${outcome}`;
}

function valueText(value: Value | undefined): string {
  return value === undefined ? 'absent' : JSON.stringify(value.text());
}
