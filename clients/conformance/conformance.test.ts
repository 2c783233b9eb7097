/**
 * Runs the suite with every client that this machine supports. Other clients are skipped with a note about what's missing, or fail
 * if CONFORMANCE_CLIENTS=all, as in CI.
 */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Group, loadGroups } from './case-file.ts';
import { type Language, languages } from './languages.ts';
import { failureText } from './report.ts';
import { runGenericTools } from './strangers.ts';
import { runClient } from './suite.ts';
import { TestBed } from './test-bed.ts';

const isRequired = process.env['CONFORMANCE_CLIENTS'] === 'all';
const groups = loadGroups();

const basics = groups.filter(({ group }) => group === 'basics');

/** Runs the groups with one client. Calls `skip` if its toolchain is missing, unless every client is required. */
async function play(
  language: Language,
  bed: TestBed,
  cases: readonly Group[],
  skip: (why: string) => void,
): Promise<void> {
  const result = await runClient(language, bed, { groups: cases, onCase: () => undefined });
  if ('why' in result) {
    if (isRequired || language === 'typescript') expect.fail(result.why);
    process.stderr.write(`conformance left out ${language}: ${result.why}\n`);
    skip(result.why);
    return;
  }
  expect(failureText([result], [])).toBe('');
}

describe('conformance', () => {
  let bed: TestBed;
  let secured: TestBed;

  beforeAll(async () => {
    bed = await TestBed.start();
    secured = await TestBed.start([], true);
  });

  afterAll(async () => {
    await bed[Symbol.asyncDispose]();
    await secured[Symbol.asyncDispose]();
  });

  test('typescript, the basics', ({ skip }) => play('typescript', bed, basics, skip));
  test('typescript, the basics, over TLS', ({ skip }) => play('typescript', secured, basics, skip));

  // The whole suite takes one or two minutes per client, and much longer on a busy machine. One client runs it over TLS.
  const others = languages.filter((language) => language !== 'typescript');
  const slow = { tags: 'slow', timeout: 900_000 };
  test('typescript, over TLS', slow, ({ skip }) => play('typescript', secured, groups, skip));
  test.for(others)('%s', slow, (language, { skip }) => play(language, bed, groups, skip));
  test.for(others)('%s, the basics, over TLS', slow, (language, { skip }) =>
    play(language, secured, basics, skip),
  );

  test('generic gRPC tools can call a node through reflection', { tags: 'slow' }, async () => {
    const results = await runGenericTools(bed);
    for (const { tool, status, problem } of results) {
      if (status === 'left out') process.stderr.write(`conformance left out ${tool}: ${problem}\n`);
    }
    const wrong = results.filter(
      ({ status }) => status === 'failed' || (isRequired && status === 'left out'),
    );
    expect(wrong).toEqual([]);
  });
});
