/** Parses untrusted JSON. The structure is checked first, because parsing a few megabytes of brackets can allocate hundreds of megabytes. */

import { isUtf8 } from 'node:buffer';
import { grouped } from '../core/failure.ts';
import { Rejection } from './problem.ts';

const jsonDepthMax = 100;
const jsonValuesMax = 200_000;

const [quote, backslash, comma, openArray, closeArray, openObject, closeObject] = Buffer.from('"\\,[]{}');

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

/** Returns the position of the quotation mark that closes the string at `start`. */
export function endOfString(body: Buffer, start: number): number {
  let at = start + 1;
  while (at < body.length && body[at] !== quote) at += body[at] === backslash ? 2 : 1;
  return at;
}
