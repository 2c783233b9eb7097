/**
 * Runs the console examples of docs/operating/access-control.md against `kindred dev`, in order.
 *
 * @module-tag slow
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { parseConfig } from '../../src/config/parse-config.ts';
import { root } from '../../tools/command.ts';
import { PageExamples } from '../support/docs/page-examples.ts';
import { transcriptOf } from '../support/docs/transcript.ts';

const page = readFileSync(join(root, 'docs/operating/access-control.md'), 'utf8');
let examples: PageExamples;

beforeAll(async () => {
  examples = await PageExamples.start({ nodes: 3, data: '.kindred/dev' });
});
afterAll(() => examples.stop());

test.each(transcriptOf(page).map((step) => [step.line, step] as const))(
  'access-control.md:%i',
  (_line, step) => examples.run(step),
);

test('the configuration examples are valid', () => {
  const base = 'node: n1\nmembers: [{ id: n1, host: 127.0.0.1 }]\nstorage: { engine: memory }\n';
  const [jwt, audit] = [...page.matchAll(/^```yaml\n(.*?)^```/gms)].map(
    ([, block]) => parseConfig({ file: { name: 'page', text: base + block } }).config.access,
  );
  expect(jwt?.jwt).toMatchObject({ audience: 'kindred' });
  expect(audit?.auditLog).toBe('/var/log/kindred/audit-n1.log');
});
