import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { root } from '../command.ts';
import { gateSteps, installSteps, namedSteps } from './select-steps.ts';
import { nightlyJobs, releaseJobs, type Step } from './step.ts';
import { nightlySteps, releaseSteps as steps } from './steps.ts';
import { testFiles, testGroups } from './test-groups.ts';

const names = (chosen: readonly Step[]) => chosen.map(({ name }) => name);
const addedBy = (files: readonly string[] | undefined) =>
  names(gateSteps(steps, files).filter(({ gate }) => gate !== 'always'));

test.each([
  ['src/main.ts', []],
  ['src/storage/migration/migrate-store.ts', ['engines', 'full-disks', 'damaged-files', 'earlier-releases']],
  [
    'src/storage/engines/rocksdb/rocksdb-check.ts',
    ['engines', 'full-disks', 'damaged-files', 'earlier-releases'],
  ],
  ['src/replica/held-writes.ts', ['crash-loop']],
  ['src/membership/peers.ts', ['mixed-releases']],
  ['src/peer-link/peer-server.ts', ['mixed-releases']],
  ['src/previous-release/oldest-peer.ts', ['mixed-releases']],
  ['deploy/helm/kindred/values.yaml', ['deploy']],
  [
    'clients/go/lock.go',
    ['released-programs-go', 'test-go', 'conformance-go', 'conformance-shared', 'json-contract'],
  ],
])('a change to %s adds %j to the gate', (file, added) => {
  expect(addedBy([file]).sort()).toEqual(added.sort());
});

test.each([
  'proto/kindred/v1/kv.proto',
  'package-lock.json',
  'src/http2/grpc-framing.ts',
  'src/grpc-server/status.ts',
])('a change to %s selects every client', (file) => {
  const clients = ['typescript', 'python', 'go', 'java', 'rust'];
  expect(addedBy([file])).toEqual(expect.arrayContaining(clients.map((client) => `conformance-${client}`)));
});

test('unknown changes select every step that depends on changes', () => {
  expect(addedBy(undefined)).toEqual(
    names(steps.filter(({ gate, files }) => gate !== 'always' && (gate ?? files))),
  );
});

test('a single step installs only what it needs', () => {
  expect(names(installSteps(namedSteps(steps, ['test-go'])))).toEqual(['install-go']);
  expect(() => namedSteps(steps, ['test-go', 'test-cobol'])).toThrow('no job or step named "test-cobol"');
});

test('the jobs and steps have distinct names, and the paths that they list exist', () => {
  const all = [...names(steps), ...releaseJobs];
  expect(new Set(all).size).toBe(all.length);
  const inputs = steps.flatMap(({ gate = [] }) => (gate === 'always' ? [] : gate));
  const paths = [...inputs, ...testGroups.flatMap((group) => group.paths)];
  expect(paths.filter((path) => !existsSync(join(root, path)))).toEqual([]);
});

test('a change to the lock file selects the tests of the storage libraries', () => {
  expect(addedBy(['package-lock.json'])).toEqual(expect.arrayContaining(['engines', 'earlier-releases']));
});

test('even without a baseline, the gate runs only the short tests of the previous release', () => {
  expect(names(gateSteps(namedSteps(steps, ['compatibility']), undefined))).toEqual([
    'compatibility-typescript',
    'compatibility-programs',
  ]);
});

test('the gate opens the released data even if nothing has changed', () => {
  const source = readFileSync(join(root, 'test/released-data/released-data.test.ts'), 'utf8');
  expect(source.match(/@module-tag \w+|tags:/g)).toEqual(['@module-tag gate']);
  expect(names(gateSteps(steps, []))).toContain('gate-tests');
});

test('every test file selects itself', () => {
  expect(testFiles).toContain('test/integration/migration.test.ts');
  const isSelected = (file: string) => gateSteps(steps, [file]).some(({ files }) => files?.includes(file));
  expect(testFiles.filter((file) => !isSelected(file))).toEqual([]);
});

test('the nightly run includes every file that has a test with the tag scale', () => {
  const included = namedSteps(nightlySteps(1), ['scale']).flatMap(({ command }) => command);
  const isTagged = (file: string) =>
    /tags: \[.*'scale'|testWithAndWithoutShards\(/.test(readFileSync(join(root, file), 'utf8'));
  const tagged = testFiles.filter(isTagged);
  expect(tagged).toContain('test/simulation/256-members.test.ts');
  expect(included).toEqual(expect.arrayContaining(tagged));
});

test('a changed test runs without the rest of its group, and a deleted test selects nothing', () => {
  const changed = ['test/integration/shop.test.ts', 'test/integration/deleted.test.ts'];
  const added = gateSteps(steps, changed).filter(({ gate }) => gate !== 'always');
  expect(added.map(({ files }) => files)).toEqual([['test/integration/shop.test.ts']]);
});

test('no simulation runs at the same time as a real cluster', () => {
  const isSimulation = ({ command, files = [] }: Step) =>
    [...command, ...files].some((word) => /^(simulate|test\/(simulation|model|membership)\/)/.test(word));
  const simulations = [...steps, ...nightlySteps(1)].filter(isSimulation);
  expect(new Set(simulations.map(({ phase }) => phase))).toEqual(new Set(['compute']));
});

test.each([
  ['release', releaseJobs, steps],
  ['nightly', nightlyJobs, nightlySteps(1)],
])('the jobs of the %s workflow run every step', (workflow, jobs, all) => {
  const { matrix } = parse(readFileSync(join(root, `.github/workflows/${workflow}.yml`), 'utf8')).jobs.test
    .strategy;
  expect(matrix.job).toEqual(jobs);
  expect(namedSteps(all, matrix.job)).toEqual(all);
});
