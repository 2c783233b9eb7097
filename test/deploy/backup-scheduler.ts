/** Runs the backup scheduler as a unit or a pod would. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { expect, vi } from 'vitest';
import { root } from '../../tools/command.ts';

const kindred = join(root, 'bin', 'kindred.js');

/**
 * Starts the scheduler, and returns its metrics once it has made a backup. Asserts that it exits with code 0 on SIGTERM. `args` must
 * select a free metrics port on 127.0.0.1. If `environment` names a key file, this function creates the file.
 */
export async function schedulerMetrics(
  args: readonly string[],
  environment: Readonly<Record<string, string>>,
): Promise<string> {
  const keyFile = environment['KINDRED_BACKUP_KEY_FILE'];
  if (keyFile !== undefined)
    expect(await once(spawn(process.execPath, [kindred, 'backup', '--new-key', keyFile]), 'exit')).toEqual([
      0,
      null,
    ]);
  const child = spawn(process.execPath, [kindred, ...args], {
    env: environment,
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const exited = once(child, 'exit');
  let log = '';
  child.stderr.on('data', (chunk) => {
    log += chunk;
  });
  let metrics = '';
  try {
    const hasBackedUp = async (): Promise<void> => {
      const port = /with metrics on port (\d+)/.exec(log)?.[1];
      if (port !== undefined) metrics = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
      expect(metrics, log).toMatch(/^kindred_backup_last_success_timestamp_seconds [1-9]/m);
    };
    await vi.waitFor(hasBackedUp, { timeout: 120_000, interval: 100 });
  } finally {
    child.kill('SIGTERM');
  }
  expect(await exited, log).toEqual([0, null]);
  return metrics;
}
