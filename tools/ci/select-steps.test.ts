import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { root } from '../command.ts';
import { gateSteps, installSteps, namedSteps } from './select-steps.ts';
import { type Step, steps, testGroups } from './steps.ts';

const names = (chosen: readonly Step[]) => chosen.map(({ name }) => name);
const addedBy = (files: readonly string[] | undefined) =>
  names(gateSteps(steps, files).filter(({ gate }) => gate !== 'always'));

test.each([
  ['src/main.ts', []],
  ['deploy/helm/kindred/values.yaml', ['deploy']],
  [
    'clients/go/lock.go',
    ['released-programs-go', 'test-go', 'conformance-go', 'conformance-shared', 'json-contract'],
  ],
])('a change to %s adds %j to the gate', (file, added) => {
  expect(addedBy([file]).sort()).toEqual(added.sort());
});

test('a change to the API selects every client', () => {
  const clients = ['typescript', 'python', 'go', 'java', 'rust'];
  expect(addedBy(['proto/kindred/v1/kv.proto'])).toEqual(
    expect.arrayContaining(clients.map((client) => `conformance-${client}`)),
  );
});

test('unknown changes select every step that depends on changes', () => {
  expect(addedBy(undefined)).toEqual(names(steps.filter(({ gate }) => Array.isArray(gate))));
});

test('a single step installs only what it needs', () => {
  expect(names(installSteps(namedSteps(steps, ['test-go'])))).toEqual(['install-go']);
  expect(() => namedSteps(steps, ['test-go', 'test-cobol'])).toThrow('no step named "test-cobol"');
});

test('the steps have distinct names, and the paths that they list exist', () => {
  expect(new Set(names(steps)).size).toBe(steps.length);
  const inputs = steps.flatMap(({ gate = [] }) => (gate === 'always' ? [] : gate));
  const paths = [...inputs, ...testGroups.flatMap((group) => group.paths)];
  expect(paths.filter((path) => !existsSync(join(root, path)))).toEqual([]);
});
