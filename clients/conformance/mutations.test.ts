/** Checks that the mutations still apply. `npm run conformance -- --mutate all` checks that each one makes a case fail. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { filesOf, patchedSource } from '../../test/simulation/broken/broken-version.ts';
import { root } from '../../tools/command.ts';
import { loadGroups } from './case-file.ts';
import { mutationOf, mutations } from './mutations.ts';

test.for(mutations.map((mutation) => [mutation.name, mutation] as const))(
  '%s changes the server and names existing groups',
  ([, mutation]) => {
    for (const file of filesOf(mutation)) {
      const source = readFileSync(join(root, file), 'utf8');
      expect(patchedSource(mutation, file, source)).not.toBe(source);
    }
    const names = loadGroups().map(({ group }) => group);
    expect(mutation.groups.length).toBeGreaterThan(0);
    for (const group of mutation.groups) expect(names).toContain(group);
  },
);

test('rejects an unknown name and lists the valid ones', () => {
  expect(() => mutationOf('nobody')).toThrow('wrong-code');
});
