import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { readResult, saveResult } from './results.ts';
import { logOf, runStep } from './run-step.ts';
import type { Step } from './step.ts';

const folder = mkdtempSync(join(tmpdir(), 'kindred-ci-'));
afterAll(() => rmSync(folder, { recursive: true }));

const shell = (script: string): Step => ({
  name: 'step',
  job: 'checks',
  phase: 'compute',
  command: ['bash', '-c', script],
});
const log = () => readFileSync(logOf({ name: 'step' }, folder), 'utf8');
const never = new AbortController().signal;

test('a saved result does not count for files that its step has gained', () => {
  const files = [{ name: 'a.test.ts', status: 'passed', startTime: 0, endTime: 0, assertionResults: [] }];
  saveResult(folder, { name: 'step', commit: 'abc', isModified: false, hasPassed: true, seconds: 0, files });
  expect(readResult(folder, { name: 'step', files: ['a.test.ts'] })).toMatchObject({ commit: 'abc' });
  expect(readResult(folder, { name: 'step', files: ['a.test.ts', 'b.test.ts'] })).toBeUndefined();
});

describe.runIf(process.platform === 'linux')('a step', () => {
  test('passes or fails with its command, and logs the output', async () => {
    expect(await runStep(shell('true'), folder, never)).toMatchObject({ hasPassed: true });
    expect(await runStep(shell('echo a; echo b >&2; false'), folder, never)).toMatchObject({
      hasPassed: false,
    });
    expect(log()).toBe('a\nb\n');
  });

  test('fails if it should have run tests, but ran none', async () => {
    const result = await runStep({ ...shell('true'), isVitest: true }, folder, never);
    expect(result.hasPassed).toBe(false);
  });

  const descendant = '(trap "echo stopped; exit" TERM; (echo started $PPID; exec sleep 600) & wait) & wait';

  test.for(['forwards', 'loses'])(
    'stops its descendants if the timeout program %s the interruption',
    async (kind) => {
      const interruption = new AbortController();
      const result = runStep(shell(descendant), folder, interruption.signal);
      await expect.poll(log).toMatch(/started \d+\n/);
      // This has the same effect as the program's race, which is too rare to test.
      if (kind === 'loses') process.kill(Number(/\d+/.exec(log())), 'SIGKILL');
      interruption.abort();
      expect(await result).toMatchObject({ hasPassed: false });
      await expect.poll(log).toContain('stopped');
    },
  );
});
