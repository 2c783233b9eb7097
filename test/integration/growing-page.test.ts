/**
 * Runs the console examples of docs/operating/growing.md and docs/reference/nodes.md against `kindred dev`, in order.
 *
 * @module-tag slow
 */

import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { PageExamples } from '../support/docs/page-examples.ts';
import { transcriptOf } from '../support/docs/transcript.ts';

const read = (page: string): string => readFileSync(new URL(`../../docs/${page}`, import.meta.url), 'utf8');
const steps = ['operating/growing.md', 'reference/nodes.md'].flatMap((page) =>
  transcriptOf(read(page)).map((step) => ({ page, ...step })),
);
const data = '/tmp/kindred-growing';
let examples: PageExamples;

beforeAll(async () => {
  examples = await PageExamples.start({ nodes: 3, nodesMax: 5, data });
});
afterAll(() => examples.stop());

test('the pages include examples of joining nodes and applying plans', () => {
  const commands = steps.map(({ command }) => command).join('\n');
  expect(commands.match(/server --join/g)?.length).toBeGreaterThanOrEqual(2);
  expect(commands.match(/cluster apply \S+ --watch/g)?.length).toBeGreaterThanOrEqual(2);
  expect(read('operating/growing.md')).toContain(`kindred dev --data ${data}`);
});

test.each(steps.map((step) => [step.page, step.line, step] as const))('%s:%i', async (_page, _line, step) => {
  await examples.run(step);
});
