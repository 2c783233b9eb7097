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
  const items =
    apiReference()
      .join('\n')
      .match(/^ *- \*\*.*/gm) ?? [];
  expect(items.length).toBeGreaterThan(700);
  expect(items.filter((item) => item.endsWith('): '))).toEqual([]);
});

test('the application API comes first, and links only to its own types', () => {
  const [, application = '', administration = ''] = apiReference()
    .join('\n')
    .split(/^## \w+ API$/m);
  const anchors = [...application.matchAll(/^#+ (.*)/gm)].map(([, heading = '']) =>
    heading.toLowerCase().replaceAll('.', ''),
  );
  const fieldTypes = [...application.matchAll(/\(#(\w+)\)\): /g)].map(([, anchor = '']) => anchor);
  expect(fieldTypes).toContain('readoptions');
  expect(fieldTypes.filter((anchor) => !anchors.includes(anchor))).toEqual([]);
  expect(anchors).toEqual(expect.arrayContaining(['get', 'watch', 'errordetail']));
  expect(administration).toContain('\n### ClusterService\n');
});
