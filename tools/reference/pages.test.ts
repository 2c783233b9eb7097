/** The generated reference pages match their sources. To update the pages, run `npx vitest run tools/reference --update`. */

import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { cliReference } from './cli.ts';
import { configurationReference } from './configuration.ts';
import { withGenerated } from './markdown.ts';
import { metricsReference } from './metrics.ts';

const pages: [string, () => string[] | Promise<string[]>][] = [
  ['cli.md', cliReference],
  ['configuration.md', configurationReference],
  ['metrics.md', metricsReference],
];

test.each(pages)('%s is up to date', async (name, generate) => {
  const path = fileURLToPath(new URL(`../../docs/reference/${name}`, import.meta.url));
  const page = withGenerated(readFileSync(path, 'utf8'), await generate());
  await expect(page, 'run: npx vitest run tools/reference --update').toMatchFileSnapshot(path);
});
