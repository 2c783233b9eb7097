import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { hasFailures, pagePath } from '../commands/publish.ts';
import { atLeast, atMost, type Result, withEtcd } from '../report/results.ts';
import { commandsOf, withTables } from './page.ts';
import { cellOf, etcdTable, percent } from './saved-run.ts';
import { sections } from './sections.ts';

const other = '## Other\n\n| A |\n|---|\n| 1 |\n\nMeasured on another commit.\n';
const page = `## Gets\n\n\`\`\`text\nnpm run bench -- headline --rows 'get x64,x512'\n\`\`\`\n\n| Old |\n|---|\n\nMeasured on an old commit.\n\n${other}`;

test('reads the commands of a section as a shell would', () => {
  expect(commandsOf(page, 'Gets')).toEqual([['headline', '--rows', 'get x64,x512']]);
});

test("replaces only one section's tables and origin", () => {
  const table = [
    ['Store', 'p99'],
    ['etcd', '1.5 ms'],
  ];
  const rewritten = withTables(page, 'Gets', [table], 'a new commit');
  expect(rewritten.split('```\n\n')[1]).toBe(
    `| Store | p99 |\n|---|---:|\n| etcd | 1.5 ms |\n\nMeasured on a new commit.\n\n${other}`,
  );
  expect(() => withTables(page, 'Gets', [table, table], '')).toThrow('must have 2 tables');
});

test('every measured section of the real page is rewritten', () => {
  const real = readFileSync(pagePath, 'utf8');
  const headings = [...real.matchAll(/^## (.*)/gm)].map(([, heading]) => heading as string);
  const measured = headings.filter((heading) => commandsOf(real, heading).length > 0);
  expect(measured.toSorted()).toEqual(Object.keys(sections).toSorted());
  expect(real.match(/^Measured on /gm)).toHaveLength(measured.length);
});

test('a cell shows the range of the matching results, and never stays empty', () => {
  const runs = [{ results: [atLeast('go: rate', 1.16, 0.8), atLeast('rust: rate', 0.98, 0.8)] }] as never;
  expect(cellOf(runs, /rate/, percent)).toBe('98% to 116%');
  expect(cellOf(runs, /^go/, percent)).toBe('116%');
  expect(() => cellOf(runs, /java/, percent)).toThrow('no result');
});

test("a comparison needs etcd's figure", () => {
  const rate = atLeast('rate', 1, 0.9);
  const tableOf = (result: Result) =>
    etcdTable([{ results: [result] }] as never, 'Test', [['Puts', /rate/, percent]]);
  expect(tableOf(withEtcd(rate, { value: 0.5, detail: '' }))[1]).toEqual(['Puts', '100%', '50%']);
  expect(() => tableOf(rate)).toThrow('no etcd result');
});

test('a run with failed calls is not published, but one that misses a speed target is', () => {
  expect(hasFailures({ results: [atMost('puts: errors', 1, 0)] })).toBe(true);
  expect(hasFailures({ lines: [{ median: { failures: 2 } }] })).toBe(true);
  expect(hasFailures({ results: [atMost('puts: errors', 0, 0), atLeast('rate', 1, 2)] })).toBe(false);
});
