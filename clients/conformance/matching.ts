/**
 * Compares a response with a case's expectation. Only the fields in the expectation are checked. Protobuf omits default values, so
 * an expected "", 0, false or [] matches a missing field.
 *
 *     {"$any": true}             present, with any value
 *     {"$absent": true}          missing or empty
 *     {"$oneOf": [...]}          matches one of these
 *     {"$not": ...}              does not match
 *     {"$atLeast": n}            a number that is at least n; {"$atMost": n} is the reverse
 *     {"$length": n}             a string or list of this length
 *     {"$unordered": [...]}      a list of exactly these items, in any order
 *     {"$each": ...}             a list in which every item matches
 *     {"$count": n, "of": ...}   a list in which n items match
 *     {"$at": {"7": ...}}        a list whose items at these indexes match
 *     {"$pattern": "..."}        a string that matches the regular expression
 */

import type { Json, JsonObject } from './template.ts';

type Found = Json | undefined;

/** Returns one line per difference, with its path. The result is empty if the value matches. */
export function differences(expected: Json, found: Found, at = 'answer'): readonly string[] {
  if (expected !== null && typeof expected === 'object') {
    if (Array.isArray(expected)) return listDifferences(expected as readonly Json[], found, at);
    const object = expected as JsonObject;
    const form = Object.keys(object).find((name) => name.startsWith('$'));
    return form === undefined ? objectDifferences(object, found, at) : special(form, object, found, at);
  }
  if (expected === found || (found === undefined && isDefault(expected))) return [];
  return [`${at} is ${shown(found)}, expected ${shown(expected)}`];
}

function matches(expected: Json, found: Found): boolean {
  return differences(expected, found).length === 0;
}

function listDifferences(expected: readonly Json[], found: Found, at: string): readonly string[] {
  const list = found === undefined && expected.length === 0 ? [] : found;
  if (!Array.isArray(list)) return [`${at} is ${shown(found)}, expected a list`];
  if (list.length !== expected.length)
    return [`${at} has ${list.length} items, expected ${expected.length}: ${shown(found)}`];
  return expected.flatMap((item, index) => differences(item, list[index], `${at}[${index}]`));
}

function objectDifferences(expected: JsonObject, found: Found, at: string): readonly string[] {
  const names = Object.entries(expected);
  if (found === undefined || found === null || typeof found !== 'object' || Array.isArray(found))
    return [`${at} is ${shown(found)}, expected an object`];
  return names.flatMap(([name, value]) => {
    const own = (found as JsonObject)[name];
    const differ = differences(value, own, `${at}.${name}`);
    // Show the whole object instead of the missing field, because it usually contains an error.
    return differ.length > 0 && own === undefined ? [`${at} has no ${name}: ${shown(found)}`] : differ;
  });
}

function special(form: string, matcher: JsonObject, found: Found, at: string): readonly string[] {
  const wanted = matcher[form] as Json;
  const unless = (isRight: boolean, what: string): readonly string[] =>
    isRight ? [] : [`${at} is ${shown(found)}, expected ${what}`];
  switch (form) {
    case '$any':
      return unless(found !== undefined && found !== null, 'anything');
    case '$absent':
      return unless(found === undefined || found === null || isDefault(found), 'absent');
    case '$oneOf':
      return unless(
        (wanted as readonly Json[]).some((each) => matches(each, found)),
        `one of ${shown(wanted)}`,
      );
    case '$not':
      return matches(wanted, found) ? [`${at} is ${shown(found)}, expected anything else`] : [];
    case '$atLeast':
      return unless(Number(found ?? 0) >= Number(wanted), `at least ${shown(wanted)}`);
    case '$atMost':
      return unless(Number(found ?? 0) <= Number(wanted), `at most ${shown(wanted)}`);
    case '$length':
      return unless(lengthOf(found) === wanted, `length ${shown(wanted)}`);
    case '$pattern':
      return unless(
        typeof found === 'string' && new RegExp(String(wanted)).test(found),
        `a match for ${shown(wanted)}`,
      );
    case '$unordered':
      return unordered(wanted as readonly Json[], found, at);
    case '$each': {
      if (!Array.isArray(found)) return [`${at} is ${shown(found)}, expected a list`];
      return found.flatMap((item: Json, index) => differences(wanted, item, `${at}[${index}]`)).slice(0, 3);
    }
    case '$at':
      return Object.entries(wanted as JsonObject).flatMap(([index, item]) =>
        differences(item, Array.isArray(found) ? found[Number(index)] : undefined, `${at}[${index}]`),
      );
    case '$count': {
      const list = Array.isArray(found) ? found : [];
      const count = list.filter((item: Json) => matches(matcher['of'] as Json, item)).length;
      return count === wanted ? [] : [`${at} has ${count} matching items, expected ${shown(wanted)}`];
    }
    default:
      throw new Error(`unknown matcher ${form}`);
  }
}

/** Matches greedily, which is enough as long as the expectations don't overlap. */
function unordered(expected: readonly Json[], found: Found, at: string): readonly string[] {
  if (!Array.isArray(found) || found.length !== expected.length)
    return [`${at} is ${shown(found)}, expected ${expected.length} items`];
  const left: Json[] = [...found];
  for (const item of expected) {
    const index = left.findIndex((each) => matches(item, each));
    if (index < 0) return [`${at} has no item matching ${shown(item)}: ${shown(found)}`];
    left.splice(index, 1);
  }
  return [];
}

function isDefault(value: Json): boolean {
  if (value === null || value === '' || value === 0 || value === false || value === '0') return true;
  return typeof value === 'object' && Object.keys(value).length === 0;
}

function lengthOf(found: Found): number {
  return typeof found === 'string' || Array.isArray(found) ? found.length : 0;
}

const shownMax = 300;

function shown(value: Found): string {
  const text = value === undefined ? 'missing' : JSON.stringify(value);
  return text.length <= shownMax ? text : `${text.slice(0, shownMax)}... (${text.length} characters)`;
}
