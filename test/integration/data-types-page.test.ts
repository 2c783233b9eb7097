/**
 * The examples of docs/develop/data-types.md, run as they stand there. Those with grpcurl are left out where it is not installed, and the same update
 * is made with `kindred`.
 *
 * @module-tag slow
 */

import { existsSync, readFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { PageExamples } from '../support/page-examples.ts';
import { transcriptOf } from '../support/transcript.ts';

const page = readFileSync(new URL('../../docs/develop/data-types.md', import.meta.url), 'utf8');
const hasGrpcurl = (process.env['PATH'] ?? '')
  .split(delimiter)
  .some((folder) => existsSync(join(folder, 'grpcurl')));
const steps = transcriptOf(page).map((step) => {
  if (hasGrpcurl || !step.command.startsWith('grpcurl')) return step;
  return { ...step, command: 'npx kindred update visits --count 1', expected: ['count 1'] };
});
let examples: PageExamples;

beforeAll(async () => {
  examples = await PageExamples.start({ nodes: 3, data: './.kindred/dev' });
});

afterAll(() => examples.stop());

test('the page has its examples', () => {
  expect(steps.length).toBeGreaterThan(4);
});

test.each(steps.map((step) => [step.line, step] as const))('data-types.md:%i', async (_line, step) => {
  await examples.run(step);
});
