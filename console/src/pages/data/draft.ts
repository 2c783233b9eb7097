/** A value while it is being edited. A draft that the user doesn't change converts back to exactly the same bytes. */

import { looksBinary } from '../../../../src/core/merge/text-merge.ts';
import { bytesOf, utf8Of } from '../../text/bytes.ts';
import { bytesOfHex, hexOf, jsonProblem } from '../../text/values.ts';

export type DraftFormat = 'Text' | 'JSON' | 'Hex';

export interface Draft {
  readonly format: DraftFormat;
  /** A text area turns every line break into a line feed. */
  readonly text: string;
  readonly lineBreak: '\n' | '\r\n';
}

/** A value that no text area can hold. It can only be kept or replaced. */
export interface OpaqueDraft {
  readonly format: 'Opaque';
  readonly data: Uint8Array;
}

/** Hex takes three characters for each byte, and a text area lays out all of them on every keystroke. */
export const hexBytesMax = 16_384;

/** Returns undefined if the bytes are too many for hex, or can't be text because they are binary or have mixed line breaks. */
export function draftAs(format: DraftFormat, data: Uint8Array): Draft | undefined {
  if (format === 'Hex')
    return data.length > hexBytesMax ? undefined : { format, text: hexOf(data, ' '), lineBreak: '\n' };
  const text = utf8Of(data);
  if (text === undefined || looksBinary(text)) return undefined;
  if (!text.includes('\r')) return { format, text, lineBreak: '\n' };
  if (/\r(?!\n)|(?<!\r)\n/.test(text)) return undefined;
  return { format, text: text.replaceAll('\r\n', '\n'), lineBreak: '\r\n' };
}

export function draftOf(data: Uint8Array, contentType: string): Draft | OpaqueDraft {
  const draft = draftAs('Text', data) ?? draftAs('Hex', data);
  if (draft === undefined) return { format: 'Opaque', data };
  const meansJson = /json/i.test(contentType) || /^\s*[[{]/.test(draft.text);
  const isJson = draft.format === 'Text' && meansJson && jsonProblem(draft.text) === undefined;
  return isJson ? { ...draft, format: 'JSON' } : draft;
}

/** Returns undefined for invalid hex. */
export function dataOf(draft: Draft | OpaqueDraft): Uint8Array | undefined {
  if (draft.format === 'Opaque') return draft.data;
  const { format, text, lineBreak } = draft;
  return format === 'Hex' ? bytesOfHex(text) : bytesOf(text.replaceAll('\n', lineBreak));
}
