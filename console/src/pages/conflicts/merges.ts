/** The ways to resolve siblings. They match `kindred resolve`. */

import type { MessageInitShape } from '@bufbuild/protobuf';
import {
  draftMerge,
  isJson,
  isMeantAsJson,
  lossesOf,
  lostAttributes,
  type TextSibling,
  textToStore,
} from '../../../../src/core/merge/sibling-merge.ts';
import { conflictOf, type MergeDraft, mergeLines } from '../../../../src/core/merge/text-merge.ts';
import type { PutRequestSchema } from '../../gen/kindred/v1/kv_pb.ts';
import type { Value, Version } from '../../gen/kindred/v1/types_pb.ts';
import { bytesOf, utf8Of } from '../../text/bytes.ts';
import { jsonProblem, prettyJson } from '../../text/values.ts';
import { microsOf, previewOf, textOf } from '../../text/versions.ts';

export interface Sibling {
  /** The position in the response, starting at 1, as `kindred resolve --choose` counts. */
  readonly number: number;
  readonly version: Version;
  /** Undefined for a deletion or a CRDT. */
  readonly value: Value | undefined;
  /** Undefined unless the value is text. */
  readonly text: string | undefined;
  /** The indented text, if the value is a JSON object or array. */
  readonly json: string | undefined;
}

export function siblingsOf(versions: readonly Version[]): Sibling[] {
  return versions.map((version, index) => {
    const value = version.body.case === 'value' ? version.body.value : undefined;
    const text = textOf(version);
    const isDocument = text !== undefined && /^\s*[[{]/.test(text) && jsonProblem(text) === undefined;
    return { number: index + 1, version, value, text, json: isDocument ? prettyJson(text) : undefined };
  });
}

/** Returns the siblings that have a value, from oldest to newest. The server sorts siblings by dot, which breaks ties. */
export function valuesOf(siblings: readonly Sibling[]): Sibling[] {
  return siblings
    .filter(({ value }) => value !== undefined)
    .sort((a, b) => microsOf(a.version.writtenAt) - microsOf(b.version.writtenAt));
}

export function largestOf(siblings: readonly Sibling[]): Sibling | undefined {
  return valuesOf(siblings)
    .sort((a, b) => (a.value?.data.length ?? 0) - (b.value?.data.length ?? 0))
    .at(-1);
}

export interface Draft extends MergeDraft {
  readonly label: string;
}

/** Returns the siblings that have a value, from oldest to newest. The list is empty if a value is binary. */
export function textSiblingsOf(siblings: readonly Sibling[]): TextSibling[] {
  const values = valuesOf(siblings);
  if (values.some(({ text }) => text === undefined)) return [];
  return values.map(({ number, text = '', value }) => ({
    number,
    text,
    contentType: value?.contentType ?? '',
  }));
}

/** Returns the texts that a merge can start from, with the best first. */
export function draftsOf(siblings: readonly Sibling[]): Draft[] {
  const texts = textSiblingsOf(siblings);
  const single = texts.map(({ number, text }) => ({
    number,
    label: `Sibling ${number}`,
    text: siblings[number - 1]?.json ?? text,
    conflicts: [],
  }));
  if (texts.length < 2) return single;
  const whole = conflictOf('', single);
  const union = mergeLines(texts.map(({ text }) => text));
  return [
    ...(texts.some(isMeantAsJson) ? [{ label: 'Merged fields', ...draftMerge(texts) }] : []),
    // The union of the lines of JSON documents is not JSON.
    ...(texts.every(isJson) ? [] : [{ label: 'Union of lines', text: union, conflicts: [] }]),
    ...single.toReversed(),
    { label: 'All siblings', text: whole.marked, conflicts: [whole] },
  ];
}

/** Returns the parts of a sibling that the result lacks. The result is undefined if the key is deleted. */
export function lostParts({ version, value, text }: Sibling, result: Value | undefined): string[] {
  if (version.body.case === 'deleted') return [];
  if (value === undefined || result === undefined) return [previewOf(version)];
  const { data } = value;
  const isSame =
    data.length === result.data.length && data.every((byte, index) => byte === result.data[index]);
  const lost = text === undefined ? [previewOf(version)] : lossesOf(text, utf8Of(result.data) ?? '');
  return [...(isSame ? [] : lost), ...lostAttributes(value, result)];
}

/** Returns the edited text with the content type and metadata of the latest value. */
export function mergedValue(edited: string, siblings: readonly Sibling[]): Value {
  const text = textToStore(edited, textSiblingsOf(siblings));
  const latest = valuesOf(siblings).at(-1) as Sibling;
  // A text area converts every line break to a line feed.
  const usesCrlf = latest.text?.includes('\r\n') === true && !/(?<!\r)\n/.test(latest.text);
  return { ...(latest.value as Value), data: bytesOf(usesCrlf ? text.replace(/\r?\n/g, '\r\n') : text) };
}

type Expiry = NonNullable<MessageInitShape<typeof PutRequestSchema>['expiry']>;

/**
 * Returns the latest expiration time of the values. If a value never expires, `keepExpiry` makes the result permanent
 * too, even in a bucket with a default TTL.
 */
export function expiryOf(siblings: readonly Sibling[]): Expiry {
  const times = valuesOf(siblings).map(({ version }) => version.expireTime);
  const latest = times.includes(undefined)
    ? undefined
    : times.sort((a, b) => microsOf(a) - microsOf(b)).at(-1);
  return latest === undefined ? { case: 'keepExpiry', value: true } : { case: 'expireTime', value: latest };
}
