/**
 * Lowers the CPU time of a node's first requests. V8 first interprets a function, then compiles it quickly (Maglev), and finally
 * optimizes it (TurboFan). With the defaults, the request path stays in the interpreter for too long, and then TurboFan needs seconds
 * of CPU time at once. A new node therefore uses Maglev sooner and TurboFan later.
 */

import { setFlagsFromString } from 'node:v8';
import type { Timers } from '../env/env.ts';

/** The Node version whose V8 has these flags and defaults. V8 prints a warning for an unknown flag. */
const nodeMajor = '24';
const startupMs = 15_000;
export const tierFlags: readonly {
  readonly name: string;
  readonly startup: number;
  readonly usual: number;
}[] = [
  { name: 'invocation-count-for-maglev', startup: 100, usual: 400 },
  { name: 'minimum-invocations-after-ic-update', startup: 100, usual: 500 },
  { name: 'invocation-count-for-turbofan', startup: 20_000, usual: 3_000 },
];

/** Call this just before the node serves requests. It does nothing if the operator passed one of the flags to Node. */
export function compileQuicklyAtFirst(timers: Pick<Timers, 'after'>): void {
  if (process.versions.node.split('.')[0] !== nodeMajor) return;
  const given = process.execArgv.join(' ').replaceAll('_', '-');
  if (tierFlags.some(({ name }) => given.includes(name))) return;
  const apply = (phase: 'startup' | 'usual'): void => {
    for (const flag of tierFlags) setFlagsFromString(`--${flag.name}=${flag[phase]}`);
  };
  apply('startup');
  timers.after(startupMs, () => apply('usual'));
}
