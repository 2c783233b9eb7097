/** Compares two siblings. The time and the size of the result are bounded, whatever the values contain. */

import { diffArrays } from 'diff';
import { hexDump } from '../../text/values.ts';
import type { Sibling } from './merges.ts';

export interface DiffRow {
  readonly side: 'first' | 'second' | 'both' | 'skipped';
  /** The text before, in and after the part of the line that differs. */
  readonly parts: readonly [string, string, string];
}

export interface Differences {
  readonly rows: readonly DiffRow[];
  readonly note: string | undefined;
}

const contextLines = 3;
const linesPerChangeMax = 60;
const rowsMax = 400;
const charactersMax = 300;
const hexBytesMax = 512;

export function differencesOf(first: Sibling, second: Sibling): Differences {
  const [a = new Uint8Array(), b = new Uint8Array()] = [first.value?.data, second.value?.data];
  const offset = commonLength(a.length, b.length, (index) => a[index] === b[index]);
  if (first.value && second.value && a.length === b.length && offset === a.length) {
    return { rows: [], note: 'The two siblings contain the same data.' };
  }
  const values = [first, second].filter(({ value }) => value !== undefined);
  if (values.length === 0) return { rows: [], note: 'Neither sibling has a value.' };
  if (values.some(({ text }) => text === undefined)) {
    const start = offset - (offset % 8);
    const linesOf = (data: Uint8Array): string[] =>
      (data.length > start ? hexDump(data.subarray(start, start + hexBytesMax)).split('\n') : []).map(
        (line, index) => line.replace(/^\w+/, (start + 8 * index).toString(16).padStart(5, '0')),
      );
    const limit =
      Math.max(a.length, b.length) > start + hexBytesMax
        ? ` Only ${hexBytesMax} bytes are compared from there.`
        : '';
    return {
      rows: compareLines(linesOf(a), linesOf(b)).rows,
      note: `The first difference is at byte ${offset}.${limit}`,
    };
  }
  const isJson = values.every(({ json }) => json !== undefined);
  if (isJson && first.json === second.json) {
    return { rows: [], note: 'The two JSON documents differ only in whitespace.' };
  }
  const linesOf = ({ text, json }: Sibling): string[] => (isJson ? json : text)?.split('\n') ?? [];
  return compareLines(linesOf(first), linesOf(second));
}

function commonLength(a: number, b: number, isEqual: (index: number) => boolean): number {
  let length = 0;
  while (length < a && length < b && isEqual(length)) length++;
  return length;
}

/** Returns the lengths of the common beginning and the common end, which don't overlap. */
function commonEnds(a: ArrayLike<string>, b: ArrayLike<string>): [number, number] {
  const head = commonLength(a.length, b.length, (index) => a[index] === b[index]);
  const isEqual = (index: number): boolean => a[a.length - 1 - index] === b[b.length - 1 - index];
  return [head, commonLength(a.length - head, b.length - head, isEqual)];
}

function compareLines(a: string[], b: string[]): Differences {
  const [head, tail] = commonEnds(a, b);
  const [middleA, middleB] = [a.slice(head, a.length - tail), b.slice(head, b.length - tail)];
  const changes = diffArrays(middleA, middleB, { maxEditLength: 600, timeout: 300 });
  const rows = sharedRows(a.slice(0, head), 0, contextLines);
  let [onlyA, onlyB]: [string[], string[]] = changes === undefined ? [middleA, middleB] : [[], []];
  for (const { added, removed, value } of changes ?? []) {
    if (removed) onlyA = value;
    else if (added) onlyB = value;
    else {
      rows.push(...changedRows(onlyA, onlyB), ...sharedRows(value, contextLines, contextLines));
      [onlyA, onlyB] = [[], []];
    }
  }
  rows.push(...changedRows(onlyA, onlyB), ...sharedRows(a.slice(a.length - tail), contextLines, 0));
  if (rows.length > rowsMax)
    return { rows: rows.slice(0, rowsMax), note: 'Only the first differences are shown.' };
  return { rows, note: changes ? undefined : 'The values differ too much to match their lines.' };
}

function skipped(count: number, kind: string): DiffRow {
  return { side: 'skipped', parts: [`${count} ${kind} lines`, '', ''] };
}

function sharedRows(lines: readonly string[], before: number, after: number): DiffRow[] {
  const row = (line: string): DiffRow => ({ side: 'both', parts: [clipped(line), '', ''] });
  const hidden = lines.length - before - after;
  if (hidden < 4) return lines.map(row);
  return [
    ...lines.slice(0, before).map(row),
    skipped(hidden, 'identical'),
    ...lines.slice(before + hidden).map(row),
  ];
}

function changedRows(a: readonly string[], b: readonly string[]): DiffRow[] {
  const rowsOf = (side: DiffRow['side'], lines: readonly string[], others: readonly string[]): DiffRow[] => {
    const hidden = lines.length - linesPerChangeMax;
    const rows = lines.slice(0, hidden > 1 ? linesPerChangeMax : undefined).map((line, index): DiffRow => {
      const other = lines.length === others.length ? others[index] : undefined;
      return { side, parts: other === undefined ? [clipped(line), '', ''] : partsOf(line, other) };
    });
    return hidden > 1 ? [...rows, skipped(hidden, 'more')] : rows;
  };
  return [...rowsOf('first', a, b), ...rowsOf('second', b, a)];
}

/** Splits a line around the words that differ, and shortens a long line so that those words stay visible. */
function partsOf(line: string, other: string): DiffRow['parts'] {
  const [head, tail] = commonEnds(line, other);
  const isInWord = (index: number): boolean => /[\w\u0080-\uffff]/.test(line[index] ?? '');
  const start = head - commonLength(head, 20, (index) => isInWord(head - 1 - index));
  const end = line.length - tail + commonLength(tail, 20, (index) => isInWord(line.length - tail + index));
  const before = start > charactersMax ? `…${line.slice(start - 60, start)}` : line.slice(0, start);
  return [before, clipped(line.slice(start, end)).replace('\r', '␍'), clipped(line.slice(end))];
}

function clipped(text: string): string {
  return text.length > charactersMax ? `${text.slice(0, charactersMax)}…` : text;
}
