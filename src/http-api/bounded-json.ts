/** Parses untrusted JSON. The structure is checked first, because parsing a few megabytes of brackets can allocate hundreds of megabytes. */

import { isUtf8 } from 'node:buffer';
import { grouped } from '../core/failure.ts';
import { Rejection } from './problem.ts';

const jsonDepthMax = 100;
const jsonValuesMax = 200_000;
/** Wide objects are the slowest to parse and walk. The widest valid one is 64 KiB of metadata, which has fewer distinct names. */
const objectMembersMax = 30_000;

const [quote, backslash, comma, colon, openArray, closeArray, openObject, closeObject] =
  Buffer.from('"\\,:[]{}');

/** Returns the text of a JSON body whose size and depth are safe to parse. Throws Rejection. */
export function boundedJsonText(body: Buffer): string {
  if (!isUtf8(body)) throw new Rejection(400, 'the request body is not valid UTF-8', 'body');
  const text = body.toString();
  const outerMembers: number[] = [];
  let members = 0;
  let values = 0;
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at);
    if (code === quote) at = endOfString(text, at);
    else if (code === comma) values++;
    else if (code === colon) members++;
    else if (code === closeArray || code === closeObject) members = outerMembers.pop() ?? 0;
    else if (code === openArray || code === openObject) {
      values++;
      if (outerMembers.push(members) > jsonDepthMax)
        throw new Rejection(400, `the JSON body is nested more than ${jsonDepthMax} levels deep`, 'body');
      members = 0;
    }
    if (values > jsonValuesMax) throw tooMany(`${grouped(jsonValuesMax)} values`);
    if (members > objectMembersMax) throw tooMany(`${grouped(objectMembersMax)} members in one object`);
  }
  return text;
}

function tooMany(limit: string): Rejection {
  return new Rejection(413, `the JSON body has more than ${limit}. Split it into several requests`, 'body');
}

/** Returns the position of the quotation mark that closes the string at `start`. */
export function endOfString(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let escapes = 0;
    while (text.charCodeAt(at - escapes - 1) === backslash) escapes++;
    if (escapes % 2 === 0) return at;
  }
  return text.length;
}
