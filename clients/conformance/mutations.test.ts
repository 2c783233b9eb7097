/** Checks that the mutations still apply. `npm run conformance -- --mutate all` checks that each one makes a case fail. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { filesOf, patchedSource } from '../../test/simulation/broken/broken-version.ts';
import { root } from '../../tools/command.ts';
import { loadGroups } from './case-file.ts';
import { caseOf } from './mutation-hunt.ts';
import { mutationOf, mutations } from './mutations.ts';

const groups = loadGroups();

test.for(mutations.map((mutation) => [mutation.name, mutation] as const))(
  '%s changes the server and names one case',
  ([, mutation]) => {
    for (const file of filesOf(mutation)) {
      const source = readFileSync(join(root, file), 'utf8');
      expect(patchedSource(mutation, file, source)).not.toBe(source);
    }
    expect(() => caseOf(mutation, groups)).not.toThrow();
  },
);

test('rejects an unknown name and lists the valid ones', () => {
  expect(() => mutationOf('nobody')).toThrow('wrong-code');
});
