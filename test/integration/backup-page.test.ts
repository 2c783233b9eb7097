/**
 * Runs the examples of docs/operating/backup.md and import.md against `kindred dev`, in order.
 *
 * @module-tag slow
 */

import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { root } from '../../tools/command.ts';
import { PageExamples } from '../support/docs/page-examples.ts';
import { transcriptOf } from '../support/docs/transcript.ts';

const steps = ['backup.md', 'import.md'].flatMap((page) =>
  transcriptOf(readFileSync(join(root, 'docs/operating', page), 'utf8')).map((step) => ({ page, ...step })),
);
/** The page tells the reader to start an empty cluster before this step. */
const restoreIntoNewCluster = steps.find(({ command }) => /restore \S+ -e /.test(command));
const files = mkdtempSync(join(tmpdir(), 'kindred-page-files-'));
const startCluster = (): Promise<PageExamples> => PageExamples.start({ nodes: 3, data: '.kindred/dev' });
let examples: PageExamples;

beforeAll(async () => {
  examples = await startCluster();
});
afterAll(async () => {
  await examples.stop();
  rmSync(files, { recursive: true });
});

test('the pages include examples of backup, restore, export and import', () => {
  const commands = steps.map(({ command }) => command).join('\n');
  for (const name of ['backup', 'restore', 'export', 'import'])
    expect(commands).toContain(`npx kindred ${name} `);
  expect(restoreIntoNewCluster).toBeDefined();
});

test.each(steps.map((step) => [step.page, step.line, step] as const))('%s:%i', async (_page, _line, step) => {
  if (step === restoreIntoNewCluster) {
    await examples.stop();
    examples = await startCluster();
  }
  const relocate = (text: string): string => text.replaceAll('/tmp/', `${files}/`);
  await examples.run({ ...step, command: relocate(step.command), expected: step.expected.map(relocate) });
});
