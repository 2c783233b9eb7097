/** The sizes with which `bench breadth` calls a feature. */

import { whole } from '../report/format.ts';

export interface Input {
  /** The number of keys, members, fields or versions. */
  readonly count: number;
  /** The size of each value. */
  readonly bytes: number;
}

export interface Sizes {
  readonly small: Input;
  /** What `count` counts. It is omitted if a feature has only one value. */
  readonly unit?: string;
  /** The part of the input that grows, its large size, and the most that Kindred accepts. */
  readonly growth?: { readonly of: keyof Input; readonly large: number; readonly most: number };
}

export const valueBytesMax: number = 2 ** 20;
export const smallBytes = 100;

/** `count` values of 100 bytes each, and of `large` bytes each. */
export function byBytes(count: number, large: number, unit?: string, most: number = valueBytesMax): Sizes {
  return { small: { count, bytes: smallBytes }, growth: { of: 'bytes', large, most }, ...(unit && { unit }) };
}

/** `small` and `large` keys with values of 100 bytes. */
export function byKeys(small: number, large: number, most: number = Number.POSITIVE_INFINITY): Sizes {
  return { small: { count: small, bytes: smallBytes }, unit: 'keys', growth: { of: 'count', large, most } };
}

/** A CRDT can have 1,000 members and fields, and a set is itself a field. The large one has room for one more member. */
export function byMembers(unit: string): Sizes {
  return { small: { count: 20, bytes: 0 }, unit, growth: { of: 'count', large: 998, most: 998 } };
}

/** Returns the small input and the scaled large ones in ascending order, without duplicates. */
export function inputsOf({ small, growth }: Sizes, scales: readonly number[]): Input[] {
  if (growth === undefined) return [small];
  const { of, large, most } = growth;
  const sizes = new Set(scales.map((scale) => Math.min(most, Math.round(large * scale))));
  const larger = [...sizes].filter((size) => size > small[of]).sort((a, b) => a - b);
  return [small, ...larger.map((size) => ({ ...small, [of]: size }))];
}

export function describeInput({ unit }: Sizes, { count, bytes }: Input): string {
  const parts = [...(unit ? [`${whole(count)} ${unit}`] : []), ...(bytes > 0 ? [`${whole(bytes)} B`] : [])];
  return parts.join(' of ');
}
