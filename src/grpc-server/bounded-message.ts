/**
 * Limits the length of error messages. A message appears twice in the trailers, and most gRPC clients reject trailers over 8 KiB.
 * The caller would then see a broken connection and an unknown outcome instead of the error.
 */

/** The maximum length of a message after percent-encoding, which can turn one character into as many as 12. */
const encodedLengthMax = 2_400;
const omission = ' [...] ';

/** Truncates a long message in the middle, because a message starts with the problem and ends with what to do about it. */
export function boundedMessage(text: string): string {
  // A lone surrogate in the text would turn the whole status into UNKNOWN.
  const message = text.toWellFormed();
  if (message.length <= encodedLengthMax && encodeURI(message).length <= encodedLengthMax) return message;
  const half = Math.floor((encodedLengthMax - encodeURI(omission).length) / 2);
  const head = fitting([...message.slice(0, half).toWellFormed()], half);
  const tail = fitting([...message.slice(-half).toWellFormed()].reverse(), half).reverse();
  return `${head.join('')}${omission}${tail.join('')}`;
}

/** Returns the leading characters that fit in `lengthMax` after percent-encoding. */
function fitting(characters: readonly string[], lengthMax: number): string[] {
  let length = 0;
  return characters.filter((character) => {
    length += encodeURI(character).length;
    return length <= lengthMax;
  });
}
