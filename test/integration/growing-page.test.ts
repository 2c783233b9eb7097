/**
 * Runs the console examples of docs/operating/growing.md against `kindred dev`, in order.
 *
 * @module-tag slow
 */

import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { PageExamples } from '../support/docs/page-examples.ts';
import { transcriptOf } from '../support/docs/transcript.ts';

const page = readFileSync(fileURLToPath(new URL('../../docs/operating/growing.md', import.meta.url)), 'utf8');
const steps = transcriptOf(page);
const data = '/tmp/kindred-growing';
let examples: PageExamples;

beforeAll(async () => {
  examples = await PageExamples.start({ nodes: 3, nodesMax: 5, data });
});
afterAll(() => examples.stop());

test('the page includes examples of joining nodes and applying plans', () => {
  const commands = steps.map(({ command }) => command).join('\n');
  expect(commands.match(/server --join/g)?.length).toBeGreaterThanOrEqual(2);
  expect(commands.match(/cluster apply \S+ --watch/g)?.length).toBeGreaterThanOrEqual(2);
  expect(page).toContain(`kindred dev --data ${data}`);
});

test.each(steps.map((step) => [step.line, step] as const))('growing.md:%i', async (_line, step) => {
  await examples.run(step);
});
