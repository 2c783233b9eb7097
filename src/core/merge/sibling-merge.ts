/** Drafts, checks and reviews a merge of siblings, for both `kindred resolve` and the web console. */

import { type JsonSide, mergeJson } from './json-merge.ts';
import { compactJson, fieldPath, identityOf, type Json, missingItems, parseJson } from './json-tree.ts';
import {
  conflictOf,
  hasConflictMarkers,
  type MergeDraft,
  mergeLines,
  type NumberedText,
} from './text-merge.ts';

/**
 * A sibling whose value is text. The functions in this file take one or more siblings, ordered from oldest to
 * newest.
 */
export interface TextSibling extends NumberedText {
  readonly contentType: string;
}

const jsonType = /[/+]json\s*(;|$)/i;

/**
 * Merges JSON by field, and other text by line. If any sibling is meant to be JSON, all siblings must be
 * mergeable as JSON. If they aren't, the whole value is marked as a conflict.
 */
export function draftMerge(siblings: readonly TextSibling[]): MergeDraft {
  if (!siblings.some(isMeantAsJson))
    return { text: mergeLines(siblings.map(({ text }) => text)), conflicts: [] };
  const sides = jsonSides(siblings);
  if (sides !== undefined) return mergeJson(sides);
  const conflict = conflictOf('', siblings);
  return { text: conflict.marked, conflicts: [conflict] };
}

/** Text such as `42` counts as JSON only if its content type says so. A single line of JSON Lines doesn't count. */
export function isJson({ text, contentType }: TextSibling): boolean {
  const looksLikeJson = /^\s*[[{]/.test(text) && !/ndjson|jsonl/i.test(contentType);
  return (looksLikeJson || jsonType.test(contentType)) && parseJson(text).kind !== 'invalid';
}

/**
 * Like `isJson`, but also accepts a document that has a JSON content type and fails to parse, for example
 * because of a `NaN` or a byte order mark.
 */
export function isMeantAsJson(sibling: TextSibling): boolean {
  return (jsonType.test(sibling.contentType) && /^\s*[[{]/.test(sibling.text)) || isJson(sibling);
}

/** Returns an error message if the edited draft can't be stored. */
export function mergeProblem(text: string, siblings: readonly TextSibling[]): string | undefined {
  const originals = siblings.map((sibling) => sibling.text);
  if (hasConflictMarkers(text, originals))
    return 'the result still contains the conflict markers <<<<<<< or >>>>>>>';
  const parsed = parseJson(text);
  if (parsed.kind === 'parsed') return undefined;
  const latest = siblings.at(-1) as TextSibling;
  const keepsJsonType = jsonType.test(latest.contentType) && isJson(latest);
  const isRejected = (parsed.kind === 'invalid' && keepsJsonType) || jsonSides(siblings) !== undefined;
  return isRejected ? `the result is not valid JSON: ${parsed.problem}` : undefined;
}

/** Removes a draft's indentation if every sibling is JSON on one line, so that a merge doesn't inflate the value. */
export function textToStore(text: string, siblings: readonly TextSibling[]): string {
  if (!siblings.every((sibling) => !sibling.text.trim().includes('\n') && isJson(sibling))) return text;
  const parsed = parseJson(text);
  return parsed.kind === 'parsed' ? compactJson(parsed.json) : text;
}

/** Returns the sibling's fields, array items or lines that are missing from the result. */
export function lossesOf(sibling: string, result: string): string[] {
  const [before, after] = [parseJson(sibling), parseJson(result)];
  if (before.kind === 'parsed' && after.kind === 'parsed') return jsonLosses(before.json, after.json, '');
  const linesOf = (text: string): string[] => text.split(/\r?\n/).filter((line) => line.trim() !== '');
  return missingItems(linesOf(sibling), linesOf(result), (line) => line);
}

interface Attributes {
  readonly contentType: string;
  readonly metadata: Readonly<Record<string, string>>;
}

/** Lists the sibling's attributes (content type and metadata) that the result doesn't preserve. */
export function lostAttributes({ contentType, metadata }: Attributes, result: Attributes): string[] {
  return [
    ...(contentType === '' || contentType === result.contentType ? [] : [`content type ${contentType}`]),
    ...Object.entries(metadata)
      .filter(([name, entry]) => result.metadata[name] !== entry)
      .map(([name, entry]) => `metadata ${name}=${entry}`),
  ];
}

function jsonLosses(before: Json, after: Json | undefined, path: string): string[] {
  const describe = (json: Json): string => `${path === '' ? '' : `${path}: `}${compactJson(json)}`;
  if (before.kind === 'object' && after?.kind === 'object') {
    return [...before.fields].flatMap(([name, field]) =>
      jsonLosses(field, after.fields.get(name), fieldPath(path, name)),
    );
  }
  if (before.kind === 'array' && after?.kind === 'array') {
    return missingItems(before.items, after.items, identityOf).map(describe);
  }
  return after !== undefined && identityOf(before) === identityOf(after) ? [] : [describe(before)];
}

/** Returns undefined unless all siblings can be merged as JSON. */
function jsonSides(siblings: readonly TextSibling[]): JsonSide[] | undefined {
  const sides = siblings.filter(isJson).flatMap(({ number, text }) => {
    const parsed = parseJson(text);
    return parsed.kind === 'parsed' ? [{ number, json: parsed.json }] : [];
  });
  return sides.length === siblings.length ? sides : undefined;
}
