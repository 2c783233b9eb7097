/** The API reference matches the proto files. To update it, run `npm run generate && npx vitest run tools/reference --update`. */

import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { expect, test } from 'vitest';
import { apiReference } from './api.ts';
import { withGenerated } from './markdown.ts';

test('api.md is up to date', async () => {
  const path = fileURLToPath(new URL('../../docs/reference/api.md', import.meta.url));
  const page = withGenerated(readFileSync(path, 'utf8'), apiReference());
  await expect(page, 'run: npx vitest run tools/reference --update').toMatchFileSnapshot(path);
});

test('every field and enum value has a description', () => {
  const lines = apiReference().join('\n').split('\n');
  expect(lines.filter((line) => line.endsWith('|  |'))).toEqual([]);
});
