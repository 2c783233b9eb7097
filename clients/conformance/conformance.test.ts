/** Runs each client's cases over TLS, as a tenant with the least permissions and a quota. The basic cases also run in plaintext. */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { Case } from './case-file.ts';
import { languages } from './languages.ts';
import { runGenericTools } from './strangers.ts';
import { allCases as all, isRequired, otherLanguages as others, play } from './suite-test.ts';
import { TestBed } from './test-bed.ts';

const basics = all.filter(({ group }) => group === 'basics');
const shared = all.filter((each) => each.shared);
const separate = all.filter((each) => !each.shared);

const slow = { tags: 'slow' };

/** Each cluster runs only during its own block of tests, because even idle nodes use CPU time. */
let bed: TestBed;

function useBed(isSecure: boolean): void {
  beforeAll(async () => {
    bed = await TestBed.start([], isSecure);
  });
  afterAll(() => bed[Symbol.asyncDispose]());
}

/** A client with several endpoints resends a write if its node stalls, and the response then differs from what a case expects. */
function throughOneNode(testCase: Case): Case {
  const connect = { op: 'connect', endpoints: ['n1'], timeoutMs: 60_000 };
  return { ...testCase, steps: [connect, ...testCase.steps] };
}

describe('in plaintext', () => {
  useBed(false);

  test('typescript, the basics', { tags: 'gate' }, ({ skip }) =>
    play(bed, ['typescript'], basics.map(throughOneNode), skip),
  );
  test('the basics with the other clients', slow, ({ skip }) => play(bed, others, basics, skip));

  test('generic gRPC tools can call a node through reflection', { tags: 'slow' }, async () => {
    const results = await runGenericTools(bed);
    for (const { tool, status, problem } of results) {
      if (status === 'left out') process.stderr.write(`conformance left out ${tool}: ${problem}\n`);
    }
    const wrong = results.filter(
      ({ status }) => status === 'failed' || (isRequired && status === 'left out'),
    );
    expect(wrong, JSON.stringify(wrong)).toEqual([]);
  });
});

describe('over TLS', () => {
  useBed(true);

  test('typescript, the basics', { tags: 'gate' }, ({ skip }) =>
    play(bed, ['typescript'], basics.map(throughOneNode), skip),
  );
  test.for(languages)('%s', slow, (language, { skip }) => play(bed, [language], separate, skip));
  test('the cases that the clients share', slow, ({ skip }) => play(bed, languages, shared, skip));
});
