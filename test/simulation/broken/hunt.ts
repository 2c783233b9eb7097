/**
 * Searches for the first seed that detects a planted bug. Patches are applied at load time, so each search needs its own process.
 */

import { spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { PlanProfile } from '../plan/seed-plan.ts';
import { seedHangMs, seedProcessEnvironment, seedProcessFlags } from '../tool/process-options.ts';

export interface HuntOptions {
  /** The name of the bug, or `undefined` for the unpatched source, which should pass. */
  readonly version: string | undefined;
  /** Overrides the profile of every seed. */
  readonly profile?: PlanProfile | undefined;
  /** The seeds to try, in order. */
  readonly seeds: readonly number[];
}

/** The run that detected the bug. */
export interface Sighting {
  readonly seed: number;
  /** The distinct checkers that failed. `crash` means an exception, and `hang` and `death` refer to the whole process. */
  readonly checkers: readonly string[];
  /** The message of the first violation. */
  readonly message: string;
}

/** One line of the child process's output. */
export type HuntLine =
  | { readonly begins: number }
  | { readonly sighted: Sighting }
  | { readonly ended: true };

/** The maximum number of stderr characters to report. */
const tailLength = 8_000;

const huntProcess = fileURLToPath(new URL('./hunt-process.ts', import.meta.url));

/** Runs the search in a child process. Rejects if it can't start, for example because a patch doesn't apply. */
export async function hunt({ version, profile, seeds }: HuntOptions): Promise<Sighting | undefined> {
  const child = spawn(
    process.execPath,
    [...seedProcessFlags, huntProcess, version ?? '', seeds.join(), profile ?? ''],
    { env: seedProcessEnvironment, stdio: ['ignore', 'pipe', 'pipe'] },
  );
  let stderr = '';
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    stderr = (stderr + text).slice(-tailLength);
  });
  const closed = new Promise<NodeJS.Signals | null>((resolve, reject) => {
    child.once('close', (_code, signal) => resolve(signal));
    child.once('error', reject);
  });
  let seed: number | undefined;
  let hung = false;
  let last: HuntLine | undefined;
  const onHang = (): void => {
    hung = true;
    child.kill('SIGKILL');
  };
  let watch = setTimeout(onHang, seedHangMs);
  for await (const text of createInterface({ input: child.stdout })) {
    last = JSON.parse(text) as HuntLine;
    if ('begins' in last) seed = last.begins;
    clearTimeout(watch);
    watch = setTimeout(onHang, seedHangMs);
  }
  const signal = await closed;
  clearTimeout(watch);
  if (last !== undefined && 'sighted' in last) return last.sighted;
  if (last !== undefined && 'ended' in last) return undefined;
  if (seed === undefined)
    throw new Error(`the process of ${version ?? 'the store'} did not start:\n${stderr}`);
  // An external kill, such as by the OOM killer, isn't evidence of the bug.
  if (!hung && (signal === 'SIGKILL' || signal === 'SIGTERM' || signal === 'SIGINT'))
    throw new Error(`the process of ${version ?? 'the store'} was killed by ${signal} at seed ${seed}`);
  return hung
    ? { seed, checkers: ['hang'], message: `the run did not end within ${seedHangMs / 1000} s` }
    : { seed, checkers: ['death'], message: `the process died: ${stderr}` };
}
