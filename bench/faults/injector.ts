/** Compiles and controls injector.c. */

import { mkdtempSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { runOrThrow } from '../../tools/command.ts';

export interface Injector {
  /** The faults affect every server whose command starts with these arguments. */
  readonly commandPrefix: readonly string[];
  /** Replaces the current faults. A new delay also applies to the system calls that are already waiting. */
  set(faults: { readonly delayMs?: number; readonly lossPercent?: number }): void;
}

export async function createInjector(parent: string, delayed: 'fsync' | 'dsync' | 'read'): Promise<Injector> {
  if (process.platform !== 'linux') throw new Error('injecting faults requires Linux and a C compiler');
  const directory = mkdtempSync(join(parent, 'injector-'));
  const [program, control] = [join(directory, 'injector'), join(directory, 'control')];
  await runOrThrow('cc', ['-O1', '-o', program, join(import.meta.dirname, 'injector.c')]);
  writeFileSync(control, Uint32Array.of(0, 0));
  return {
    commandPrefix: [program, control, delayed],
    // The file is memory-mapped, so it must not be truncated.
    set: ({ delayMs = 0, lossPercent = 0 }) =>
      writeFileSync(control, Uint32Array.of(delayMs, lossPercent), { flag: 'r+' }),
  };
}
