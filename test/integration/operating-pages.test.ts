/**
 * Runs the examples of the troubleshooting and disaster recovery pages in order, against one `kindred dev` cluster.
 *
 * @module-tag slow
 */

import { readFileSync } from 'node:fs';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { PageExamples } from '../support/docs/page-examples.ts';
import { transcriptOf } from '../support/docs/transcript.ts';

const data = '/tmp/kindred-recovery';
let examples: PageExamples;

beforeAll(async () => {
  examples = await PageExamples.start({ nodes: 3, nodesMax: 5, data });
});
afterAll(() => examples.stop());

// Disaster recovery comes last, because it replaces two of the nodes.
describe.each([
  ['troubleshooting.md', 'kill n3'],
  ['disaster-recovery.md', 'cluster recover'],
])('%s', (name, mainCommand) => {
  const steps = transcriptOf(readFileSync(new URL(`../../docs/operating/${name}`, import.meta.url), 'utf8'));

  test('includes its main example', () => {
    expect(steps.map(({ command }) => command).join('\n')).toContain(mainCommand);
  });

  test.each(steps.map((step) => [step.line, step] as const))('line %i', async (_line, step) => {
    await examples.run(step);
  });
});
