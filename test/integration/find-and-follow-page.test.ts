/** The examples of docs/develop/scans-and-watches.md, run as they stand there. */

import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { PageExamples } from '../support/page-examples.ts';
import { transcriptOf } from '../support/transcript.ts';

const page = readFileSync(new URL('../../docs/develop/scans-and-watches.md', import.meta.url), 'utf8');
const steps = transcriptOf(page);
let examples: PageExamples;

beforeAll(async () => {
  examples = await PageExamples.start({ nodes: 3, data: './.kindred/dev' });
});

afterAll(() => examples.stop());

test('the page has its examples', () => {
  expect(steps.length).toBeGreaterThan(2);
});

test.each(steps.map((step) => [step.line, step] as const))('find-and-follow.md:%i', async (_line, step) => {
  await examples.run(step);
});
