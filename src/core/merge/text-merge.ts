/** Merges text by line, and puts conflict markers around the parts that need a decision, as a source code merge does. */

import { missingItems } from './json-tree.ts';

export interface NumberedText {
  /** The position of the sibling in the response, starting at 1. */
  readonly number: number;
  readonly text: string;
}

export interface Conflict {
  /** The path of the field, or "the whole value". */
  readonly name: string;
  /** The lines of the draft that show the conflict. Replacing them with one of the `choices` resolves it. */
  readonly marked: string;
  readonly choices: readonly NumberedText[];
}

export interface MergeDraft {
  readonly text: string;
  readonly conflicts: readonly Conflict[];
}

const MARKER_START = '<<<<<<<';
const MARKER_END = '>>>>>>>';

/** Returns the distinct lines in order of first appearance. The result ends with a newline if any of `texts` does. */
export function unionOfLines(texts: readonly string[]): string {
  const lines = new Set<string>();
  for (const text of texts) {
    for (const line of text.replace(/\n$/, '').split('\n')) if (text !== '') lines.add(line);
  }
  const end = texts.some((text) => text.endsWith('\n')) ? '\n' : '';
  return `${[...lines].join('\n')}${lines.size === 0 ? '' : end}`;
}

/**
 * Like {@link unionOfLines}, but recognizes CRLF line breaks and preserves repeated lines. Each line keeps
 * the highest count that it has in any one text.
 */
export function mergeLines(texts: readonly string[]): string {
  let lines: string[] = [];
  for (const text of texts) {
    const own = text === '' ? [] : text.replace(/\r?\n$/, '').split(/\r?\n/);
    lines = lines.concat(missingItems(own, lines, (line) => line));
  }
  const lineBreak = texts.findLast((text) => text.includes('\n'))?.includes('\r\n') ? '\r\n' : '\n';
  return lines.join(lineBreak) + (texts.some((text) => text.endsWith('\n')) ? lineBreak : '');
}

/** Returns whether the text has control characters other than tabs and line breaks. */
export function looksBinary(text: string): boolean {
  return /[^\P{Cc}\t\n\r]/u.test(text);
}

/** An empty path stands for the whole value. */
export function conflictOf(path: string, choices: readonly NumberedText[]): Conflict {
  const name = path || 'the whole value';
  return { name, marked: withMarkers(choices, () => name), choices };
}

/** Builds a document that contains the full text of every sibling, separated by conflict markers. */
export function conflictDocument(texts: readonly string[], names: readonly string[]): string {
  const choices = texts.map((text, index) => ({ number: index + 1, text }));
  return withMarkers(choices, (index) => names[index] ?? '');
}

/**
 * Returns true if the edited text still has a complete or partial conflict marker. A line from one of the `originals` doesn't
 * count, unless it looks exactly like a generated marker.
 */
export function hasConflictMarkers(text: string, originals: readonly string[]): boolean {
  const known = new Set(originals.flatMap(linesOf));
  return linesOf(text).some((line) => {
    if (!line.startsWith(MARKER_START) && !line.startsWith(MARKER_END)) return false;
    return line === MARKER_END || line.startsWith(`${MARKER_START} [`) || !known.has(line);
  });
}

function linesOf(text: string): string[] {
  return text.split('\n').map((line) => line.trimEnd());
}

function withMarkers(choices: readonly NumberedText[], nameAt: (index: number) => string): string {
  const parts = choices.map(
    ({ number, text }, index) => `${MARKER_START} [${number}] ${nameAt(index)}\n${withEnd(text)}`,
  );
  return `${parts.join('')}${MARKER_END}\n`;
}

function withEnd(text: string): string {
  return text === '' || text.endsWith('\n') ? text : `${text}\n`;
}
