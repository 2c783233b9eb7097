import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root } from '../../tools/command.ts';
import { loadGroups } from './case-file.ts';

const page = readFileSync(join(root, 'clients/README.md'), 'utf8');

test('clients/README.md has the current number of cases', () => {
  expect(page).toContain(`pass all ${loadGroups().flatMap(({ cases }) => cases).length} cases`);
});
