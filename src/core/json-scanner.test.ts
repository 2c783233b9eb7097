import fc from 'fast-check';
import { expect, test } from 'vitest';
import { valueEnd, walkJson } from './json-scanner.ts';

const tricky = fc.string({ unit: fc.constantFrom(...'"\\,:[]{} a') });
const documents = fc
  .tuple(fc.array(fc.oneof(fc.jsonValue(), fc.dictionary(tricky, fc.array(tricky)))), fc.nat(2))
  .map(([value, indent]) => JSON.stringify(value, undefined, indent));

function contentsOf(value: unknown, depth: number, depthMax: number): unknown[] {
  if (typeof value !== 'object' || value === null || depth > depthMax) return [];
  return Object.entries(value).flatMap(([name, inner]) => [
    ...contentsOf(inner, depth + 1, depthMax),
    [JSON.stringify(inner), Array.isArray(value) ? undefined : name, depth],
  ]);
}

test('a walk visits the same values as JSON.parse', () => {
  fc.assert(
    fc.property(documents, fc.constantFrom(1, 2, 100), (json, depthMax) => {
      const visited: unknown[] = [];
      walkJson(json, depthMax, (source, ...place) =>
        visited.push([JSON.stringify(JSON.parse(source)), ...place]),
      );
      expect(visited).toEqual(contentsOf(JSON.parse(json), 1, depthMax));
    }),
  );
});

test('a value has an end only once it is complete', () => {
  fc.assert(
    fc.property(documents, fc.nat(), (json, cut) => {
      expect(valueEnd(` ${json}]"`, 1)).toBe(json.length + 1);
      expect(valueEnd(json.slice(0, cut % json.length), 0)).toBe(-1);
    }),
  );
});
