/**
 * Runs the console examples of docs/operating/regions.md against `kindred dev --regions`, in order.
 *
 * @module-tag slow
 */

import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { PageExamples } from '../support/docs/page-examples.ts';
import { transcriptOf } from '../support/docs/transcript.ts';

const page = readFileSync(new URL('../../docs/operating/regions.md', import.meta.url), 'utf8');
const steps = transcriptOf(page);
const data = '/tmp/kindred-regions';
const regions = 'eu,us';
let examples: PageExamples;

beforeAll(async () => {
  examples = await PageExamples.start({ nodes: 3, nodesMax: 6, regions, data });
});
afterAll(() => examples.stop());

test('the page includes a failover, a failback and the removal of a lost region', () => {
  const commands = steps.map(({ command }) => command).join('\n');
  expect(commands).toMatch(/region wait us.*region wait eu.*--remove-region eu --lost/s);
  expect(page).toContain(`kindred dev --data ${data} --regions ${regions}`);
});

test.each(steps.map((step) => [step.line, step] as const))('regions.md:%i', async (_line, step) => {
  await examples.run(step);
});
