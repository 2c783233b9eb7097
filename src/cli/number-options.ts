import { InvalidArgumentError } from 'commander';

/** The largest value of a `uint32` field in the API. */
export const UINT32_MAX: number = 2 ** 32 - 1;

/** Returns a parser that accepts whole numbers from `min` to `max`. */
export function wholeNumber(min: number, max: number = Number.MAX_SAFE_INTEGER): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (/^\d+$/.test(text) && value >= min && value <= max) return value;
    throw new InvalidArgumentError(`It must be a whole number from ${min} to ${max}.`);
  };
}
