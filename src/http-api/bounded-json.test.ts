import { expect, test } from 'vitest';
import { boundedJsonText } from './bounded-json.ts';

const objectOf = (members: number): string => `{${Array(members).fill('"a:\\\\":{"b":1}').join()}}`;

test('an object that is too wide for any request is rejected before it is parsed', () => {
  const twoWidest = `[${objectOf(30_000)},${objectOf(30_000)}]`;
  expect(boundedJsonText(Buffer.from(twoWidest))).toBe(twoWidest);
  expect(() => boundedJsonText(Buffer.from(`[${objectOf(30_001)}]`))).toThrow('30,000 members in one object');
});
