/** Tables are in their own module because the library is slow to load and most commands don't need it. */

import { stripVTControlCharacters } from 'node:util';
import Table from 'cli-table3';
import type { Version } from '../../gen/kindred/v1/types.ts';
import { bytesText } from './bytes-text.ts';
import { bodyPreview, dataOf, dotsOf, ReplicaNames, timestampText } from './response-text.ts';
import type { Terminal } from './terminal.ts';

/** Formats a table without borders. If it would be wider than `columns`, prints each row as a paragraph with one line per cell. */
export function plainTable(
  head: readonly string[],
  rows: readonly (readonly string[])[],
  columns: number = Number.POSITIVE_INFINITY,
): string {
  const table = wideTable(head, rows);
  const width = Math.max(...table.split('\n').map((line) => stripVTControlCharacters(line).length));
  return width <= columns ? table : paragraphs(head, rows);
}

function paragraphs(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const labelWidth = Math.max(...head.slice(1).map((label) => label.length));
  const paragraph = ([title = '', ...cells]: readonly string[]): string => {
    const lines = cells.map((cell, index) =>
      cell === '' ? '' : `  ${(head[index + 1] ?? '').padEnd(labelWidth)}  ${cell}\n`,
    );
    return `${title}\n${lines.join('')}`;
  };
  return rows.map(paragraph).join('');
}

function wideTable(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const none = '';
  const table = new Table({
    head: [...head],
    chars: {
      top: none,
      'top-mid': none,
      'top-left': none,
      'top-right': none,
      bottom: none,
      'bottom-mid': none,
      'bottom-left': none,
      'bottom-right': none,
      left: none,
      'left-mid': none,
      mid: none,
      'mid-mid': none,
      right: none,
      'right-mid': none,
      middle: '  ',
    },
    style: { head: [], border: [], 'padding-left': 0, 'padding-right': 0 },
  });
  table.push(...rows.map((row) => [...row]));
  return `${table
    .toString()
    .split('\n')
    .map((line) => line.trimEnd())
    .join('\n')}\n`;
}

/** The minimum column width needed to keep a sibling readable. */
const SIBLING_COLUMNS_MIN = 26;

/** Formats siblings side by side, or stacked if the terminal is too narrow. Quotes values to prevent escape sequence injection. */
export function siblingTable(
  versions: readonly Version[],
  { columns, outIsTerminal }: Pick<Terminal, 'columns' | 'outIsTerminal'>,
): string {
  const names = new ReplicaNames(dotsOf(versions));
  const labels = ['value', 'size', 'dot', 'clock', 'written', 'expires'];
  const fields = (version: Version, length?: number): string[] => [
    bodyPreview(version, length),
    dataOf(version) === undefined ? '-' : bytesText(dataOf(version)?.length ?? 0),
    names.dot(version.dot),
    names.clock(version),
    version.writtenAt === undefined ? '-' : timestampText(version.writtenAt),
    version.expireTime === undefined ? 'never' : timestampText(version.expireTime),
  ];
  const labelColumns = 9;
  const borders = versions.length + 2;
  const each = Math.floor((columns - labelColumns - borders) / versions.length);
  const style = { head: [], border: [] };
  const sideBySide = each >= SIBLING_COLUMNS_MIN;
  const width = sideBySide ? Math.min(each, 60) : Math.max(columns - labelColumns - 3, SIBLING_COLUMNS_MIN);
  // Don't use a table for long values in a pipe or file, because the cells would wrap or truncate them.
  if (!outIsTerminal && versions.some((version) => bodyPreview(version).length > width - 2)) {
    const rows = versions.map((version, index) => [`[${index + 1}]`, ...fields(version)]);
    return paragraphs(['', ...labels], rows);
  }
  const group = (from: number, members: readonly Version[]): string => {
    const table = new Table({
      head: ['', ...members.map((_, index) => `[${from + index + 1}]`)],
      colWidths: [labelColumns, ...members.map(() => width)],
      wordWrap: true,
      wrapOnWordBoundary: false,
      style,
    });
    const all = members.map((member) => fields(member, Math.max(width * 8, 200)));
    for (const [row, label] of labels.entries()) table.push([label, ...all.map((one) => one[row] ?? '')]);
    return table.toString();
  };
  if (sideBySide) return `${group(0, versions)}\n`;
  return `${versions.map((version, index) => group(index, [version])).join('\n')}\n`;
}
