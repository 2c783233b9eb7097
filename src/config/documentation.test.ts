/** Checks the prose and the example of the configuration reference. `tools/reference` generates its tables. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parseConfig } from './parse-config.ts';
import { knobs } from './schema.ts';

const page = readFileSync(new URL('../../docs/reference/configuration.md', import.meta.url), 'utf8');

test('the page mentions only settings that exist', () => {
  const known = new Set(knobs().map((setting) => setting.path));
  const sections = new Set([...known].map((path) => path.split('.')[0]));
  const named = [...page.matchAll(/`(([a-z_]+)\.[a-z\d_.]+)`/g)].filter((match) => sections.has(match[2]));
  expect(named.length).toBeGreaterThan(20);
  expect(named.map((match) => match[1] as string).filter((path) => !known.has(path))).toEqual([]);
});

test('the example file is valid', () => {
  const text = /```yaml\n(.*?)```/s.exec(page)?.[1] ?? '';
  const { config, warnings } = parseConfig({
    file: { name: 'kindred.yaml', text },
    flags: [{ path: 'node', value: 'n1', name: '--node' }],
  });
  expect(warnings).toEqual([]);
  expect(config).toMatchObject({ cluster: { id: 'shop', replication: 3 }, timeouts: { requestMs: 3000 } });
});
