import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { runCommand } from './command.ts';

function file(status: string, ...tests: readonly string[]): unknown {
  return {
    name: 'a.test.ts',
    status,
    assertionResults: tests.map((each, index) => ({ status: each, fullName: `test ${index}` })),
  };
}

async function lastLine(files: readonly unknown[] | undefined, exitCode: string, failedSteps: string) {
  const folder = await mkdtemp(join(tmpdir(), 'kindred-count-'));
  try {
    const report = join(folder, 'tests.json');
    if (files !== undefined) await writeFile(report, JSON.stringify({ testResults: files }));
    const result = await runCommand('node', ['tools/count-tests.ts', failedSteps, report, exitCode]);
    return { line: result.stdout.trimEnd().split('\n').at(-1), exitCode: result.exitCode };
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

test.each([
  ['all tests passed', [file('passed', 'passed', 'passed')], '0', '0', '2 passed, 0 failed', 0],
  [
    'skipped tests are shown',
    [file('passed', 'passed', 'skipped', 'todo')],
    '0',
    '0',
    '1 passed, 0 failed, 2 skipped',
    0,
  ],
  [
    'a test failed',
    [file('failed', 'passed', 'failed'), file('passed', 'passed')],
    '1',
    '0',
    '2 passed, 1 failed',
    1,
  ],
  ['a file did not load', [file('failed'), file('passed', 'passed')], '1', '0', '1 passed, 1 failed', 1],
  ['an error outside of tests', [file('passed', 'passed')], '1', '0', '1 passed, 1 failed', 1],
  ['an earlier step failed', [file('passed', 'passed')], '0', '1', '1 passed, 1 failed', 1],
  ['two steps failed', [file('passed', 'passed')], '0', '2', '1 passed, 2 failed', 1],
  ['the run crashed', undefined, '124', '0', '0 passed, 1 failed', 1],
] as const)('%s', async (_, files, exitCode, failedSteps, line, expectedExitCode) => {
  expect(await lastLine(files, exitCode, failedSteps)).toEqual({ line, exitCode: expectedExitCode });
});

test('a test that another run executed does not count as skipped', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'kindred-count-'));
  try {
    const runs: string[] = [];
    for (const statuses of [
      ['passed', 'skipped', 'skipped'],
      ['skipped', 'passed', 'skipped'],
    ]) {
      const report = join(folder, `${runs.length}.json`);
      await writeFile(report, JSON.stringify({ testResults: [file('passed', ...statuses)] }));
      runs.push(report, '0');
    }
    const { stdout } = await runCommand('node', ['tools/count-tests.ts', '0', ...runs]);
    expect(stdout).toBe('2 passed, 0 failed, 1 skipped\n');
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
});
