/**
 * The examples of docs/develop/linearizable.md, run as they stand there.
 *
 * @module-tag slow
 */

import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { PageExamples } from '../support/page-examples.ts';
import { transcriptOf } from '../support/transcript.ts';

const steps = transcriptOf(readFileSync(new URL('../../docs/develop/linearizable.md', import.meta.url), 'utf8'));
let examples: PageExamples;

beforeAll(async () => {
  examples = await PageExamples.start({ nodes: 3, data: './.kindred/dev' });
});

afterAll(() => examples.stop());

test('the page has its examples', () => {
  expect(steps.length).toBeGreaterThan(3);
});

test.each(steps.map((step) => [step.line, step] as const))('linearizable.md:%i', async (_line, step) => {
  await examples.run(step);
});
