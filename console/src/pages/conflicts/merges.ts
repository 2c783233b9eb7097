/** The ways to resolve siblings. They match `kindred resolve`. */

import type { MessageInitShape } from '@bufbuild/protobuf';
import type { PutRequestSchema } from '../../gen/kindred/v1/kv_pb.ts';
import type { Value, Version } from '../../gen/kindred/v1/types_pb.ts';
import { bytesOf } from '../../text/bytes.ts';
import { jsonProblem, prettyJson } from '../../text/values.ts';
import { microsOf, textOf } from '../../text/versions.ts';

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
    const isJson = text !== undefined && /^\s*[[{]/.test(text) && jsonProblem(text) === undefined;
    return { number: index + 1, version, value, text, json: isJson ? prettyJson(text) : undefined };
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

export interface Draft {
  readonly label: string;
  readonly text: string;
}

const markerStart = '<<<<<<<';
const markerEnd = '>>>>>>>';

/** Returns the texts that a merge can start from, with the best first. The list is empty if a value is binary. */
export function draftsOf(siblings: readonly Sibling[]): Draft[] {
  const values = valuesOf(siblings);
  if (values.some(({ text }) => text === undefined)) return [];
  const texts = values.map(({ text, json }) => json ?? text ?? '');
  const single = values.map(({ number }, index) => ({
    label: `Sibling ${number}`,
    text: texts[index] ?? '',
  }));
  if (values.length < 2) return single;
  const marked = single.map(({ label, text }, index) => {
    return `${markerStart} [${values[index]?.number}] ${label}\n${text.replace(/\n$/, '')}\n`;
  });
  const all = { label: 'All siblings', text: `${marked.join('')}${markerEnd}\n` };
  // The union of the lines of JSON documents is not JSON.
  if (values.every(({ json }) => json !== undefined)) return [...single.reverse(), all];
  const union = unionOfLines(values.map(({ text }) => text ?? ''));
  return [{ label: 'Union of lines', text: union }, ...single.reverse(), all];
}

function unionOfLines(texts: readonly string[]): string {
  const lines = new Set(texts.flatMap((text) => (text === '' ? [] : text.replace(/\n$/, '').split('\n'))));
  return [...lines].join('\n') + (texts.some((text) => text.endsWith('\n')) ? '\n' : '');
}

/** Returns why the edited text can't be stored, if there is a reason. */
export function mergeProblem(text: string, siblings: readonly Sibling[]): string | undefined {
  const linesOf = (whole = ''): string[] => whole.split('\n').map((line) => line.trimEnd());
  const markers = linesOf(text).filter((line) => line.startsWith(markerStart) || line.startsWith(markerEnd));
  const stored = new Set(markers.length === 0 ? [] : siblings.flatMap((sibling) => linesOf(sibling.text)));
  if (markers.some((line) => !stored.has(line))) {
    return `Remove the lines that start with ${markerStart} or ${markerEnd}.`;
  }
  const latest = valuesOf(siblings).at(-1);
  const requiresJson = latest?.json !== undefined && /json/i.test(latest.value?.contentType ?? '');
  const problem = requiresJson ? jsonProblem(text) : undefined;
  return problem && `The content type is JSON, but the merged value is not valid JSON: ${problem}.`;
}

/** Returns the edited text with the content type and metadata of the latest value. */
export function mergedValue(text: string, siblings: readonly Sibling[]): Value {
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
