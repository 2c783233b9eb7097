/** Keeps the manual short enough to read. Details belong in docs/reference, and differences between releases in the upgrade page. */

import { globSync, readFileSync } from 'node:fs';
import { join, posix } from 'node:path';
import { expect, test } from 'vitest';
import { root } from './command.ts';

const read = (page: string): string => readFileSync(join(root, page), 'utf8');

/** Counts words as `wc -w` does, including examples, but not the part about older releases. */
function wordsIn(...pages: string[]): number {
  return pages.flatMap((page) => read(page).replace(olderReleases, '').match(/\S+/g) ?? []).length;
}

const contents = read('docs/README.md');
/** The pages that a new user reads in order, which the table of contents lists by number. */
const path = [...contents.matchAll(/^\d+\. \[.+\]\((.+)\)$/gm)].map(([, link = '']) =>
  posix.join('docs', link),
);
const guides = globSync('docs/{get-started,concepts,develop,operating}/*.md', { cwd: root }).sort();
/** The end of this page is about older releases. A reader with a new cluster skips it, so it has its own limit. */
const upgrading = 'docs/operating/upgrading.md';
const olderReleases = /^## Upgrade from an older release\n.*/ms;

/** Matches a version of Kindred, or a phrase such as "an earlier release". A number in an address such as 127.0.0.1 doesn't match. */
const releaseComparison =
  /(?<![\w.-])0\.[1-9]\d*\.\d+(?![\w-]|\.\d)|\b(earlier|older|previous) releases?\b/gi;

test('the path can be read in about an hour', () => {
  expect(path).toContain('README.md');
  expect(wordsIn(...path)).toBeLessThanOrEqual(13_000);
});

test('each page of the path links to the next one', () => {
  const deadEnds = path.slice(0, -1).filter((page, index) => {
    const next = posix.relative(posix.dirname(page), path[index + 1] as string);
    return !read(page).includes(`](${next})`);
  });
  expect(deadEnds).toEqual([]);
});

test('the table of contents lists every guide', () => {
  expect(guides.filter((page) => !contents.includes(`](${posix.relative('docs', page)})`))).toEqual([]);
});

test('all guides together have at most 38,500 words', () => {
  expect(wordsIn(...guides)).toBeLessThanOrEqual(38_500);
});

test('each guide except the one for troubleshooting has at most 1,200 words', () => {
  const tooLong = guides.filter((page) => !page.endsWith('/troubleshooting.md') && wordsIn(page) > 1200);
  expect(tooLong).toEqual([]);
});

test('the part about older releases has at most 2,500 words', () => {
  expect(olderReleases.exec(read(upgrading))?.[0].match(/\S+/g)?.length).toBeLessThanOrEqual(2_500);
});

test('the changelog has at most 1,500 words', () => {
  expect(wordsIn('CHANGELOG.md')).toBeLessThanOrEqual(1_500);
});

test('the performance page has at most 2,500 words, and compares no releases', () => {
  const page = 'docs/reference/performance.md';
  expect(wordsIn(page)).toBeLessThanOrEqual(2_500);
  expect(read(page).match(releaseComparison)).toBeNull();
});

test('only the upgrade page compares releases', () => {
  const reference = globSync('docs/reference/*.md', { cwd: root }).sort();
  const comparisons = [...guides, 'docs/guarantees.md', ...reference]
    .filter((page) => page !== upgrading)
    .flatMap((page) => {
      // An example may install the current version, and a link may name an upgrade page.
      const prose = read(page)
        .replaceAll(/<!-- BEGIN GENERATED.*?<!-- END GENERATED -->/gs, '')
        .replaceAll(/^```.*?^```|`[^`]*`|\[[^\]]*\]\([^)]*upgrading[^)]*\)/gms, '')
        .replaceAll(/\s+/g, ' ');
      return (prose.match(releaseComparison) ?? []).map((phrase) => `${page}: ${phrase}`);
    });
  expect(comparisons).toEqual([]);
});
