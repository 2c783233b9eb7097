/** Checks that the table of consistency levels in docs/concepts/consistency.md matches the code. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { type ConsistencyLevel, responsesNeeded } from '../src/core/consistency-level.ts';

const page = readFileSync(new URL('../docs/concepts/consistency.md', import.meta.url), 'utf8');
const table = page.slice(page.indexOf('## Levels'), page.indexOf('## Choose your levels'));

const levels: readonly ConsistencyLevel[] = [
  'any',
  'one',
  'two',
  'three',
  'quorum',
  'all',
  'local-one',
  'local-quorum',
  'each-quorum',
];

/** Maps each level in the first column to its row and to the number in `column`. */
function rowsOf(column: number): Map<string, { readonly count: number; readonly row: string }> {
  const rows = new Map<string, { readonly count: number; readonly row: string }>();
  for (const row of table.match(/^\| `[A-Z_]+`.*\|$/gm) ?? []) {
    const cells = row.split('|').map((cell) => cell.trim());
    const names = [...(cells[1] as string).matchAll(/`([A-Z_]+)`/g)].map((match) => match[1] as string);
    // In "floor(N/2) + 1 = 2", the last number is the value for N = 3.
    const cell = (cells[column] as string).replace(/^.*= /, '');
    const count = Number.parseInt(cell, 10);
    for (const name of names) rows.set(name, { count, row });
  }
  return rows;
}

test('the table lists every level and how many of three replicas it requires', () => {
  const rows = rowsOf(2);
  expect([...rows.keys()].sort()).toEqual(levels.map(nameOf).sort());
  for (const level of levels) {
    const needed = responsesNeeded({ kind: 'level', level }, 3, 'write');
    expect(needed, level).toMatchObject({ kind: 'required', responses: rows.get(nameOf(level))?.count });
    const readable = responsesNeeded({ kind: 'level', level }, 3, 'read').kind === 'required';
    expect(rows.get(nameOf(level))?.row, level).toContain(readable ? '| yes | yes |' : '| no | yes |');
  }
});

test('the table shows how many of three replicas may be down', () => {
  const rows = rowsOf(5);
  for (const level of levels) {
    if (level === 'any') continue;
    const needed = responsesNeeded({ kind: 'level', level }, 3, 'write');
    const down = rows.get(nameOf(level))?.count as number;
    expect(needed, level).toMatchObject({ kind: 'required', responses: 3 - down });
  }
});

function nameOf(level: ConsistencyLevel): string {
  return level.toUpperCase().replace('-', '_');
}
