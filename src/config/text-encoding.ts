/** Turns the bytes of a file into text. The encoding is never guessed, and invalid bytes are never replaced. */

/** The message is a clause without the file's name or any advice. */
export class InvalidText extends Error {
  line = 1;
}

/**
 * Returns a function that decodes a file's consecutive chunks, and drops its byte order mark. The mark in `start`, which holds at least
 * three bytes unless the file is shorter, takes precedence over `chosen`. Both functions throw InvalidText.
 */
export function strictDecoder(
  start: Uint8Array,
  chosen?: string,
): (bytes: Uint8Array, isLast: boolean) => string {
  const first = String.fromCharCode(...start.subarray(0, 3));
  const encoding = marks.find(([mark]) => first.startsWith(mark))?.[1] ?? chosen;
  // Such a file is often valid UTF-8 too, but has a zero byte next to every character.
  if (encoding === undefined && /^(\0[^\0]|[^\0]\0)/.test(first))
    throw new InvalidText('the text starts with a zero byte, as UTF-16 without a byte order mark does');
  const decoder = new TextDecoder(encoding, { fatal: true });
  let line = 1;
  return (bytes, isLast) => {
    try {
      const text = decoder.decode(bytes, { stream: !isLast });
      if (!isLast) line += countLineBreaks(text);
      return text;
    } catch (cause) {
      // Find the line with the invalid bytes. Skip the first 3 characters, because the chunk may start in the middle of a valid one.
      const lenient = new TextDecoder(encoding).decode(bytes);
      line += countLineBreaks(lenient.slice(0, Math.max(0, lenient.indexOf('\ufffd', 3))));
      throw Object.assign(
        new InvalidText(`the text is not valid ${decoder.encoding.toUpperCase()}`, { cause }),
        { line },
      );
    }
  };
}

const marks = [
  ['\xef\xbb\xbf', 'utf-8'],
  ['\xff\xfe', 'utf-16le'],
  ['\xfe\xff', 'utf-16be'],
] as const;

/** Counts line feeds, or carriage returns if the text has no line feed. */
export function countLineBreaks(text: string): number {
  const lineBreak = text.includes('\n') || text.endsWith('\r') ? '\n' : '\r';
  let count = 0;
  for (let at = text.indexOf(lineBreak); at >= 0; at = text.indexOf(lineBreak, at + 1)) count++;
  return count;
}
