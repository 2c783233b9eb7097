/**
 * Finds the structure of JSON text without building its values. `JSON.parse` validates and decodes, but it can't limit a document's
 * size, keep the source text of its values, or report duplicate members.
 */

const [quote, backslash, comma, colon, openArray, closeArray, openObject, closeObject] = Array.from(
  '"\\,:[]{}',
  (character) => character.charCodeAt(0),
);
const literalEnd = /[\s,\]}]/g;

/** Returns the index just past the string that starts at `start`, or -1 if the string is incomplete. */
function stringEnd(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let escapes = 0;
    while (text.charCodeAt(at - escapes - 1) === backslash) escapes++;
    if (escapes % 2 === 0) return at + 1;
  }
  return -1;
}

/** Returns the index of the next comma, colon, bracket or brace outside of strings, or -1 if there is none. */
export function nextPunctuator(text: string, from: number): number {
  let at = from;
  while (at >= 0 && at < text.length) {
    const code = text.charCodeAt(at);
    if (code === quote) at = stringEnd(text, at);
    else if (code === comma || code === colon || depthChange(code) !== 0) return at;
    else at++;
  }
  return -1;
}

/** Returns 1 for a character code that opens an array or object, -1 for one that closes it, and otherwise 0. */
export function depthChange(code: number): number {
  if (code === openArray || code === openObject) return 1;
  return code === closeArray || code === closeObject ? -1 : 0;
}

/** Returns the index just past the value at `start`, or -1 if the value is incomplete. The text needn't be valid. */
export function valueEnd(text: string, start: number): number {
  const first = text.charCodeAt(start);
  if (first === quote) return stringEnd(text, start);
  if (depthChange(first) <= 0) {
    literalEnd.lastIndex = start + 1;
    return literalEnd.test(text) ? literalEnd.lastIndex - 1 : -1;
  }
  let depth = 0;
  for (let at = start; at >= 0; at = nextPunctuator(text, at + 1)) {
    depth += depthChange(text.charCodeAt(at));
    if (depth === 0) return at + 1;
  }
  return -1;
}

/**
 * Visits every member and element of valid JSON down to `depthMax`, each after its own contents. Those of the outermost value have
 * depth 1. An element has no name.
 */
export function walkJson(
  json: string,
  depthMax: number,
  visit: (source: string, name: string | undefined, depth: number) => void,
): void {
  const outer: [name: string | undefined, start: number][] = [];
  let name: string | undefined;
  let start = 0;
  for (let at = nextPunctuator(json, 0); at >= 0; at = nextPunctuator(json, at + 1)) {
    const code = json.charCodeAt(at);
    if (code === colon) {
      name = stringOf(json.slice(start, at).trim());
      start = at + 1;
    } else if (depthChange(code) <= 0) {
      const source = json.slice(start, at).trim();
      if (source !== '') visit(source, name, outer.length);
      if (code === comma) start = at + 1;
      else [name, start] = outer.pop() as (typeof outer)[number];
    } else if (outer.length === depthMax) at = valueEnd(json, at) - 1;
    else {
      outer.push([name, start]);
      name = undefined;
      start = at + 1;
    }
  }
}

/** Decodes the source text of a valid string. */
export function stringOf(source: string): string {
  return source.includes('\\') ? (JSON.parse(source) as string) : source.slice(1, -1);
}
