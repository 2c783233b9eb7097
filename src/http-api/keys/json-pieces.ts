/**
 * Writes JSON a piece at a time. JSON takes six bytes for each control character, so the whole text of a binary value would be far
 * larger than the memory that is counted for its response.
 */

import type { Exchange } from '../exchange.ts';

/** The most characters of stored data in one piece. */
const pieceLength = 8 * 1024;
/** The allowance for punctuation, and for a number or a flag. */
const valueLength = 4;

/**
 * Returns the approximate length of a value's JSON before escaping, which is also a measure of the value's memory. It stops counting once
 * the length exceeds `limit`.
 */
export function unescapedLength(json: unknown, limit: number = Number.POSITIVE_INFINITY): number {
  if (typeof json === 'string') return valueLength + json.length;
  let length = valueLength;
  if (Array.isArray(json))
    for (let at = 0; at < json.length && length <= limit; at++) length += unescapedLength(json[at], limit);
  else if (typeof json === 'object')
    // `Object.entries` would allocate an array for each member, which dominates the cost of a listing.
    for (const name in json) {
      const member: unknown = json[name as keyof typeof json];
      if (member !== undefined) length += name.length + unescapedLength(member, limit);
    }
  return length;
}

export function isOnePiece(json: unknown): boolean {
  return unescapedLength(json, pieceLength) <= pieceLength;
}

/** Yields the JSON of plain objects, arrays and primitives. */
export function* jsonPieces(json: unknown): Generator<string, void> {
  if (isOnePiece(json)) yield JSON.stringify(json);
  else if (typeof json === 'string') yield* stringPieces(json);
  else if (Array.isArray(json)) {
    for (const [at, item] of json.entries()) {
      yield at === 0 ? '[' : ',';
      yield* jsonPieces(item);
    }
    yield ']';
  } else {
    const members = Object.entries(json as object).filter(([, member]) => member !== undefined);
    for (const [at, [name, member]] of members.entries()) {
      yield `${at === 0 ? '{' : ','}${JSON.stringify(name)}:`;
      yield* jsonPieces(member);
    }
    yield '}';
  }
}

function* stringPieces(text: string): Generator<string, void> {
  yield '"';
  for (let from = 0; from < text.length; ) {
    let to = from + pieceLength;
    // Keep a surrogate pair together, or each half would be escaped.
    if ((text.codePointAt(to - 1) ?? 0) > 0xffff) to++;
    yield JSON.stringify(text.slice(from, to)).slice(1, -1);
    from = to;
  }
  yield '"';
}

/** Takes the pieces only as fast as the client reads them, and stops if it disconnects. */
export async function writePieces(
  exchange: Pick<Exchange, 'write' | 'isOver'>,
  pieces: Iterable<string>,
): Promise<void> {
  let text = '';
  for (const piece of pieces) {
    text += piece;
    if (text.length < pieceLength) continue;
    await exchange.write(text);
    if (exchange.isOver) return;
    text = '';
  }
  await exchange.write(text);
}
