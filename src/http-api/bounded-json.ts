/** Parses untrusted JSON. The structure is checked first, because parsing a few megabytes of brackets can allocate hundreds of megabytes. */

import { isUtf8 } from 'node:buffer';
import { grouped } from '../core/failure.ts';
import { depthChange, nextPunctuator } from '../core/json-scanner.ts';
import { Rejection } from './problem.ts';

const jsonDepthMax = 100;
const jsonValuesMax = 200_000;
/** Wide objects are the slowest to parse and walk. The widest valid one is 64 KiB of metadata, which has fewer distinct names. */
const objectMembersMax = 30_000;

/** Returns the text of a JSON body whose size and depth are safe to parse. Throws Rejection. */
export function boundedJsonText(body: Buffer): string {
  if (!isUtf8(body)) throw new Rejection(400, 'the request body is not valid UTF-8', 'body');
  const text = body.toString();
  const outerMembers: number[] = [];
  let members = 0;
  let values = 0;
  for (let at = nextPunctuator(text, 0); at >= 0; at = nextPunctuator(text, at + 1)) {
    if (text[at] === ',') values++;
    else if (text[at] === ':') members++;
    else if (depthChange(text.charCodeAt(at)) < 0) members = outerMembers.pop() ?? 0;
    else {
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
