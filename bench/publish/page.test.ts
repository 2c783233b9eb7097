import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { hasFailures, pagePath } from '../commands/publish.ts';
import { atLeast, atMost } from '../report/results.ts';
import { pairedRatioOf } from '../report/rounds.ts';
import { commandOf, withTable } from './page.ts';
import { cellOf, percent, withMargin } from './saved-run.ts';
import { sections } from './sections.ts';

const other = '## Other\n\n| A |\n|---|\n| 1 |\n\nMeasured on another commit.\n';
const page = `## Gets\n\n\`\`\`text\nnpm run bench -- headline --rows x512\n\`\`\`\n\n| Old |\n|---|\n\nMeasured on an old commit.\n\n${other}`;

test('reads the command of a section', () => {
  expect(commandOf(page, 'Gets')).toEqual(['headline', '--rows', 'x512']);
});

test("replaces only one section's table and origin", () => {
  const table = [
    ['Store', 'p99'],
    ['etcd', '1.5 ms'],
  ];
  const rewritten = withTable(page, 'Gets', table, 'a new commit');
  expect(rewritten.split('```\n\n')[1]).toBe(
    `| Store | p99 |\n|---|---:|\n| etcd | 1.5 ms |\n\nMeasured on a new commit.\n\n${other}`,
  );
  expect(() => withTable('## Gets\n', 'Gets', table, '')).toThrow('must have a table');
});

test('every measured section of the real page is rewritten', () => {
  const real = readFileSync(pagePath, 'utf8');
  const headings = [...real.matchAll(/^## (.*)/gm)].map(([, heading]) => heading as string);
  const measured = headings.filter((heading) => commandOf(real, heading).length > 0);
  expect(measured.toSorted()).toEqual(Object.keys(sections).toSorted());
  expect(real.match(/^Measured on /gm)).toHaveLength(measured.length);
});

test('a saved ratio shows its confidence interval only if it has enough rounds for one', () => {
  const saved = (rates: readonly number[]) => {
    const own = rates.map((rate) => ({ rate }));
    const other = rates.map(() => ({ rate: 100 }));
    return JSON.parse(JSON.stringify(pairedRatioOf('rate', own, other)));
  };
  expect(withMargin(saved([180, 190, 200, 210, 220]))).toBe('2.00 ±10%');
  expect(withMargin(saved([180, 200, 220]))).toBe('2.00');
});

test('a cell shows the range of the matching results, and never stays empty', () => {
  const run = { results: [atLeast('go: rate', 1.16, 0.8), atLeast('rust: rate', 0.98, 0.8)] } as never;
  expect(cellOf(run, /rate/, percent)).toBe('98% to 116%');
  expect(cellOf(run, /^go/, percent)).toBe('116%');
  expect(() => cellOf(run, /java/, percent)).toThrow('no result');
});

test('a run with failed calls is not published, but one that misses a speed target is', () => {
  expect(hasFailures({ results: [atMost('puts: errors', 1, 0)] })).toBe(true);
  expect(hasFailures({ lines: [{ median: { failures: 2 } }] })).toBe(true);
  expect(hasFailures({ results: [atMost('puts: errors', 0, 0), atLeast('rate', 1, 2)] })).toBe(false);
});
