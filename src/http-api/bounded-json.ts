/** Parses untrusted JSON. The structure is checked first, because parsing a few megabytes of brackets can allocate hundreds of megabytes. */

import { isUtf8 } from 'node:buffer';
import { grouped } from '../core/coordinator/failure.ts';
import { Rejection } from './problem.ts';

const jsonDepthMax = 100;
const jsonValuesMax = 200_000;

const [quote, backslash, comma, colon, openArray, closeArray, openObject, closeObject] =
  Buffer.from('"\\,:[]{}');

/** Returns the text of a JSON body whose size and depth are safe to parse. Throws Rejection. */
export function boundedJsonText(body: Buffer): string {
  if (!isUtf8(body)) throw new Rejection(400, 'the request body is not valid UTF-8', 'body');
  let depth = 0;
  let values = 0;
  for (let at = 0; at < body.length; at++) {
    const byte = body[at];
    if (byte === quote) at = endOfString(body, at);
    else if (byte === comma) values++;
    else if (byte === closeArray || byte === closeObject) depth--;
    else if (byte === openArray || byte === openObject) {
      values++;
      if (++depth > jsonDepthMax)
        throw new Rejection(400, `the JSON body is nested more than ${jsonDepthMax} levels deep`, 'body');
    }
  }
  if (values <= jsonValuesMax) return body.toString();
  throw new Rejection(
    413,
    `the JSON body has more than ${grouped(jsonValuesMax)} values. Split it into several requests`,
    'body',
  );
}

/** Returns the first duplicate member name in valid JSON. `JSON.parse` silently keeps only the last of these members. */
export function duplicateMember(json: Buffer): string | undefined {
  const objects: Set<string>[] = [];
  let stringStart = 0;
  for (let at = 0; at < json.length; at++) {
    const byte = json[at];
    if (byte === quote) {
      stringStart = at;
      at = endOfString(json, at);
    } else if (byte === openObject) objects.push(new Set());
    else if (byte === closeObject) objects.pop();
    else if (byte === colon) {
      const name = JSON.parse(json.toString('utf8', stringStart, at)) as string;
      if (objects.at(-1)?.has(name)) return name;
      objects.at(-1)?.add(name);
    }
  }
  return undefined;
}

function endOfString(body: Buffer, start: number): number {
  let at = start + 1;
  while (at < body.length && body[at] !== quote) at += body[at] === backslash ? 2 : 1;
  return at;
}
